"""The rules for the source that ruff cannot check."""

import ast
import re
from pathlib import Path

from tests import ROOT
from tests.support.sources import CYTHON, PYTHON, nodes_of, tree_of

LINE_CHARACTERS_MAX = 100


def test_lines_of_cython_are_short() -> None:
    wrong = [
        f"{path}:{number}"
        for path in CYTHON
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if len(line) > LINE_CHARACTERS_MAX or "\t" in line
    ]
    assert not wrong


def public_definitions(path: Path) -> list[ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef]:
    kinds = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
    found = [node for node in tree_of(path).body if isinstance(node, kinds)]
    return [node for node in found if not (node.name.startswith("_") or is_overload(node))]


def is_overload(node: ast.AST) -> bool:
    """Return whether this is an overload, which only gives types for the definition after it."""
    return any(ast.unparse(one) == "overload" for one in getattr(node, "decorator_list", ()))


def test_public_definitions_have_docstrings() -> None:
    """ruff would skip the modules whose names start with an underscore, which most of ours do."""
    missing = [
        path for path in PYTHON if path.stat().st_size and not ast.get_docstring(tree_of(path))
    ]
    missing += [
        f"{path}: {node.name}"
        for path in PYTHON
        for node in public_definitions(path)
        if not (ast.get_docstring(node) or any(map(is_record, node.decorator_list)))
    ]
    assert not missing


def is_record(decorator: ast.expr) -> bool:
    """Return whether this is a command's record, which carries its syntax and a summary."""
    return ast.unparse(decorator).startswith("COMMANDS.")


def test_no_module_is_an_orphan() -> None:
    """Every module is imported somewhere, or is an entry point."""
    entries = {"__main__", "__init__", "run_raft", "resp", "log", "raft", "proxy"}
    entries |= {"growth", "idle", "storage", "waiting"}  # public paths of private modules
    entries |= {
        "quota_node",
        "shop",
        "program",
        "syncobj_driver",
    }  # programs that the benchmark starts
    entries |= {"plugin"}  # pytest imports it
    entries |= {"dedicated_main"}  # a new interpreter imports it
    tools = re.findall(r'_tool\("([\w.]+)"\)', (ROOT / "pyraft_fast/cli.py").read_text())
    imported = {f"pyraft_fast._tools.{name}" for name in tools}
    for _, node in nodes_of(PYTHON):
        if isinstance(node, ast.Import):
            imported.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            imported.add(node.module)
            imported.update(f"{node.module}.{alias.name}" for alias in node.names)
    for path in PYTHON:
        dotted = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        assert path.stem in entries or dotted in imported, f"nothing imports {dotted}"


def test_everything_said_about_the_project_speaks_of_the_project() -> None:
    """Shipped files contain no machine-specific paths and no registry hosts."""
    banned = re.compile(r"/(?:work|root|home)/[a-z]|pypi\.org/simple|/opt/")
    for path in [*PYTHON, *CYTHON, *ROOT.glob("*.md"), ROOT / "Makefile", ROOT / "Dockerfile"]:
        found = banned.search(path.read_text())
        assert not found, f"{path}: {found}"
