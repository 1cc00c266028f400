"""How COMMAND DOCS describes a command, and how a handler's docstring says so."""

import ast
import re
import sys
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.fingerprint import parse_source, read_source
from pyraft_fast._output.loggers import get_logger

LINEAR: Final = "At most O(N), where N is the size of the values"
LOG_LINEAR: Final = "At most O(N log N), where N is the number of elements in the values"
ALL_KEYS: Final = "O(N), where N is the number of keys"
ITERATION: Final = "O(N) for a full iteration over N elements"
INDIRECT: Final = "Depends on the commands that it runs"
_DOCUMENTED: Final = re.compile(r"(`?[^\s`:]+)(| [^`:]*)`?: *(.+)")


@dataclass(frozen=True, slots=True)
class Documentation:
    """The part of a spec that describes the command to people."""

    group: str = "generic"  # such as "string" or "hash"
    since: str = "0.1.0"
    syntax: str = ""  # without the name
    summary: str = ""
    complexity: str = ""  # if it is unusual for its group


def read_docstring(name: str, function: Callable[..., Any]) -> tuple[str | None, str]:
    """Return the syntax and the summary of a program's handler.

    The first line of its docstring is either "`NAME syntax`: summary", or just a summary. The
    syntax is then None.
    """
    function = function.func if isinstance(function, partial) else function
    text = _docstring(name, function).strip().partition("\n")[0]
    found = _DOCUMENTED.match(text)
    if found is None or not (found[1][0] == "`" or found[1].lower() == name):
        return None, text
    syntax, summary = found[2].strip(), found[3]
    return syntax, summary[0].upper() + summary[1:]


def _docstring(name: str, function: Callable[..., object]) -> str:
    """Permissions and slot checks depend on it, so under `python -OO` it comes from the source."""
    text = getattr(function, "__doc__", None)
    if text or sys.flags.optimize < 2:
        return str(text or "")
    try:
        source: Any = parse_source(textwrap.dedent(read_source(function))).body[0]
        return ast.get_docstring(source) or ""
    except TypeError:  # a lambda, or another callable that has none
        return ""
    except OSError, SyntaxError:
        get_logger(__name__).warning(
            "the keys of handler %r are unknown, because Python has dropped its docstring and its "
            "source cannot be read; use -O instead of -OO, or PYTHONOPTIMIZE=1",
            name,
        )
        return ""
