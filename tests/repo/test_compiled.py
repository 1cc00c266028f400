"""The compiled modules are current, avoid the compilers' pitfalls, and act like their sources."""

import ast
import configparser
import os
import re
import subprocess
import sys
import sysconfig
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

import pytest

import tests
from ext.building.modules import read_modules
from tests import ROOT
from tests.support.samples import IS_LONG
from tests.support.sources import PACKAGE, PYTHON, nodes_of

SUFFIX: Final = sysconfig.get_config_var("EXT_SUFFIX")  # other Pythons may have built here too
SOURCES: Final = [ROOT / module.source for module in read_modules() if module.compiler == "mypyc"]
TYPED: Final = sorted(  # one per Cython module
    path for path in (ROOT / "pyraft_fast").rglob("*.pxd") if path.parent.name != "_native"
)
SEEDS: Final = 40 if IS_LONG else 1


def run(*words: str, **more: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, tests.SOURCES: "0", **more}
    return subprocess.run(
        [sys.executable, *words],
        cwd=ROOT,
        env=env,
        capture_output=True,
        text=True,
        timeout=1200,
        errors="backslashreplace",
    )


def test_every_cython_source_is_listed() -> None:
    listed = {ROOT / module.source for module in read_modules() if module.compiler != "mypyc"}
    assert listed == {*ROOT.glob("ext/*/*.pyx"), *(path.with_suffix(".py") for path in TYPED)}


def test_nodes_run_what_is_compiled() -> None:
    paths = [path.relative_to(ROOT).with_suffix("") for path in (*SOURCES, *TYPED)]
    names = [".".join(path.parts) for path in paths]
    code = f"import sys, importlib\nfor n in {names}: print(importlib.import_module(n).__file__)"
    files = run("-c", code).stdout.split()
    assert len(files) == len(names) > 20
    assert all(file.endswith(".so") for file in files), files


def test_a_traceback_through_a_compiled_module_causes_no_warning() -> None:
    names = [".".join(path.relative_to(ROOT).with_suffix("").parts) for path in SOURCES]
    code = (
        f"import importlib, linecache\nfor n in {names}:"
        " linecache.lazycache(n, vars(importlib.import_module(n)))"
    )
    assert run("-W", "error", "-c", code).stderr == ""


def test_compiled_modules_are_not_older_than_their_sources() -> None:
    built = min(path.stat().st_mtime for path in (ROOT / "pyraft_fast").rglob(f"_*__mypyc{SUFFIX}"))
    folders = {path.parent for path in SOURCES}
    known = [path for folder in folders for path in folder.glob("*.py")]  # constants are inlined
    known.append(ROOT / "pyraft_fast" / "_base/limits.py")
    late = [path.name for path in known if path.stat().st_mtime > built]
    for path in TYPED:
        made = path.with_suffix(SUFFIX)
        sources = (path, path.with_suffix(".py"))
        late += [one.name for one in sources if one.stat().st_mtime > made.stat().st_mtime]
    assert not late, f"changed since they were compiled, which `make test` does: {late}"


def test_make_compiles_anew_after_a_change_of_any_of_them() -> None:
    show = ("--no-print-directory", "--eval", "show:; @echo $(SOURCES)", "show")
    made = subprocess.run(["make", *show], cwd=ROOT, capture_output=True, text=True, check=True)
    compiled = {*SOURCES, *TYPED, *(path.with_suffix(".py") for path in TYPED)}
    assert not compiled - {ROOT / name for name in made.stdout.split()}


def test_make_prepares_the_long_tests_in_an_environment_of_the_quick_ones(tmp_path: Path) -> None:
    ready = tmp_path / ".ready-test"

    def is_ready(long: str) -> bool:
        words = ["make", "--question", str(ready), f"VENV={tmp_path}", f"{tests.LONG}={long}"]
        return subprocess.run(words, cwd=ROOT, check=False).returncode == 0

    ready.touch()
    assert is_ready("")
    assert not is_ready("1")
    (tmp_path / ".long").touch()
    ready.touch()
    assert is_ready("1")


def test_nothing_is_compiled_that_would_do_something_else() -> None:
    """Guards against three mypyc pitfalls.

    An exception that asyncio throws into a compiled coroutine may not arrive. A variable assigned
    in a `try` has the assigned type in the `finally`, even if the assignment never ran. And `get`
    is always that of `dict`, even for a subclass such as the keyspace.
    """
    for path, node in nodes_of(SOURCES):
        assert not isinstance(node, ast.AsyncFunctionDef | ast.Await), f"{path}:{node.lineno}"
        if isinstance(node, ast.Attribute) and node.attr == "get":
            assert ast.unparse(node.value).split(".")[-1] != "data", f"{path}:{node.lineno}"
        if isinstance(node, ast.Try):
            assigned = {name.id for name in names(node.body) if isinstance(name.ctx, ast.Store)}
            used = {name.id for name in names(node.finalbody)}
            assert not assigned & used, f"{path}:{node.lineno}: {assigned & used}"


def test_cython_modules_have_no_chain_of_is() -> None:
    """Cython takes `type(a) is type(b) is type(c) is dict` for true of three integers."""
    for path, node in nodes_of([path.with_suffix(".py") for path in TYPED]):
        if isinstance(node, ast.Compare) and node.ops[1:]:
            assert not any(isinstance(op, ast.Is) for op in node.ops), f"{path}:{node.lineno}"


def test_no_declared_method_is_used_as_a_value() -> None:
    """Cython wraps it in a call that lacks an argument, which GCC 14 refuses. Use `getattr`."""
    binaries = [path.with_suffix(SUFFIX) for path in TYPED]
    assert not [path.name for path in binaries if b"__Pyx_CFunc_" in path.read_bytes()]


def lone_arguments() -> set[tuple[str, str]]:
    """The compiled functions that take one required argument, each with that argument's name."""
    paths = [*(path.with_suffix(".py") for path in TYPED), *PACKAGE.glob("_native/*.pyi")]
    pairs = set()
    for _, node in nodes_of(paths):
        if isinstance(node, ast.FunctionDef) and not node.args.defaults:
            arguments = [argument.arg for argument in node.args.args if argument.arg != "self"]
            if len(arguments) == 1 and not node.args.kwonlyargs:
                pairs.add((node.name, arguments[0]))
    return pairs


def test_no_compiled_function_gets_its_only_argument_by_name() -> None:
    """Without `always_allow_keywords`, that is a TypeError, but only when it is compiled."""
    pairs = lone_arguments()
    assert ("data_received", "data") in pairs
    for path in PYTHON:
        text = path.read_text()
        calls = re.findall(r"\b(\w+)\(\s*(\w+)=", text)
        calls += re.findall(r"partial\([\w.]*?(\w+),\s*(\w+)=", text)
        assert not pairs.intersection(calls), path


def test_mypyc_reads_what_compiled_modules_import() -> None:
    """Modules that mypyc does not read are untyped, which silently makes the code slower."""
    config = configparser.ConfigParser()
    config.read(ROOT / "ext" / "mypyc.ini")
    skipped = [name for name in config.sections() if config[name]["follow_imports"] == "skip"]
    patterns = [each for name in skipped for each in name.removeprefix("mypy-").split(",")]
    assert patterns
    for path in SOURCES:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ImportFrom) and node.module:
                found = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
                assert not [one for one in found for each in patterns if fnmatch(one, each)], path


def names(body: list[ast.stmt]) -> list[ast.Name]:
    return [node for part in body for node in ast.walk(part) if isinstance(node, ast.Name)]


def test_tests_run_the_compiled_modules_by_default() -> None:
    code = "import tests; from pyraft_fast._raft import raft; print(raft.__file__)"
    assert run("-c", code, **{tests.SOURCES: ""}).stdout.strip().endswith(".so")


@pytest.mark.from_source
def test_marked_tests_run_the_sources() -> None:
    from pyraft_fast._raft import raft

    assert raft.__file__.endswith(".py")


@pytest.mark.timeout(1300)
def test_compiled_modules_match_their_sources_in_the_simulator() -> None:
    """The runs match step for step, and every step is checked."""
    words = ("-m", "tests.sim", "--first", "50000", "--seeds", str(SEEDS), "--features", "")
    words += ("--jobs", "2")
    runs = [run(*words, **{tests.SHIPPED_SIZES: "1", tests.SOURCES: mode}) for mode in ("0", "1")]
    for done in runs:
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-5000:]
    compiled, sources = (done.stdout[done.stdout.rindex(f"{SEEDS} seeds") :] for done in runs)
    assert without_seconds(compiled) == without_seconds(sources)


def without_seconds(text: str) -> str:
    """Return a soak's summary without its duration."""
    assert "; 0 failed" in text
    return re.sub(r"\d+ s; 0 failed", "", text)


def test_modules_that_cython_compiles_put_their_exceptions_in_parentheses() -> None:
    """Cython reads `except A, B:` as `except A as B:`, and so would not catch B."""
    paths = [path.with_suffix(".py") for path in TYPED]
    bare = [
        f"{path}:{node.lineno}"
        for path, node in nodes_of(paths)
        if isinstance(node, ast.ExceptHandler)
        and isinstance(node.type, ast.Tuple)
        and node.type.col_offset == node.type.elts[0].col_offset
    ]
    assert not bare, "keep the parentheses with `# fmt: skip`"
