"""Reads the comment with which a program overrules a refusal, as `# noqa` overrules a linter.

    TABLE = build_table()  # raft: allow, since every node builds the same

It covers its own line. On the first or last line of a statement, it covers the whole statement,
because a formatter may move it there and a line inside a string can have no comment. Of an `if` or
a loop, it covers only the header.
"""

import ast
import io
import re
import tokenize
from functools import lru_cache
from typing import Final

from pyraft_fast._commands.sources.modules import SourceModule

COMMENT: Final = "# raft: allow"
# A reason may follow. Like the line's other comments, it ends at the next "#".
PATTERN: Final = re.compile(r"(?m)[ \t]*# *raft: *allow\b.*?(?=[ \t]*#|$)")


def is_overruled(module: SourceModule, node: ast.AST) -> bool:
    """Whether the comment covers the line on which a node begins, or an expression ends."""
    last = node.end_lineno if isinstance(node, ast.expr) else None
    return not _covered_lines(module).isdisjoint((getattr(node, "lineno", None), last))


def without_overrules(text: str) -> str:
    """A module's text as it was before these comments were added."""
    return PATTERN.sub("", text)


@lru_cache(maxsize=256)
def _covered_lines(module: SourceModule) -> set[int]:
    lines: set[int] = set()
    first = 0  # the line on which the current statement begins, or 0 between statements
    for token in tokenize.generate_tokens(io.StringIO(module.text).readline):
        line = token.start[0]
        if token.type == tokenize.COMMENT:
            if PATTERN.search(token.string):
                lines.add(line)
        elif token.type == tokenize.NEWLINE:  # it ends a statement, whereas NL ends any other line
            if first in lines or line in lines:
                lines.update(range(first, line + 1))
            first = 0
        elif token.string.strip():
            first = first or line
    return lines
