"""The repository's source files, parsed once for all the checks that read them."""

import ast
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

from tests import ROOT

PACKAGE = ROOT / "pyraft_fast"
PYTHON = sorted(PACKAGE.rglob("*.py"))
CYTHON = sorted([*(ROOT / "ext").glob("*/*.p[xy][idx]"), *PACKAGE.rglob("*.pxd")])


@cache
def tree_of(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def _nodes(path: Path) -> list[ast.AST]:
    """Without expressions that no check looks at, which are most of a tree."""
    skipped = (ast.expr_context, ast.Name, ast.Constant, ast.operator, ast.arg)
    return [node for node in ast.walk(tree_of(path)) if not isinstance(node, skipped)]


def forget_trees() -> None:
    """Free the parsed files, which take 300 MB."""
    tree_of.cache_clear()
    _nodes.cache_clear()


def nodes_of(paths: Iterable[Path]) -> Iterator[tuple[Path, ast.AST]]:
    return ((path, node) for path in paths for node in _nodes(path))


def imports(path: Path) -> Iterator[tuple[str, int]]:
    """The modules that a file imports, with line numbers."""
    for node in _nodes(path):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield alias.name, node.lineno
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}:{node.lineno}: relative import"
            if node.module == "pyraft_fast":
                for alias in node.names:
                    yield f"pyraft_fast.{alias.name}", node.lineno
            elif node.module:
                yield node.module, node.lineno
