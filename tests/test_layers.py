"""The import rules: which package may import which. Any other import fails the test."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

from tests import ROOT
from tests.sources import PACKAGE, PYTHON, imports, nodes_of

GROUND = {"errors", "limits", "version", "address", "passwords", "read_level", "settings"}
GROUND |= {"serialization"}
CODECS = {path.stem for path in (ROOT / "ext").glob("*.pyx")}

# package -> the other packages and modules of ours that it may import
LAW: dict[str, set[str]] = {
    "errors": set(),
    "limits": set(),
    "version": set(),
    "passwords": {"errors", "limits"},
    "address": {"errors", "limits"},
    "read_level": {"errors", "limits"},
    "future": {"errors"},
    "common": {"errors", "future"},
    "settings": {"errors", "limits", "address", "passwords", "read_level", "common"},
    "flags": {"settings"},
    "configuration": GROUND | {"storage", "worker"},
    "compiled": set(),
    "serialization": {"errors", "limits"},
    "security": {"errors", "limits", "passwords", "settings"},
    "core": {"errors", "limits", "compiled", "serialization", "_entry", "_quorum", "_wire"},
    "storage": {"errors", "limits", "serialization", "_entry", "core"},
    "link": {"errors", "limits", "serialization", "storage", "_ring", "_slot", "_system", "_entry"},
    "consensus": GROUND
    | {"compiled", "core", "storage", "link", "security"}
    | {"_entry", "_pen", "_quorum", "_ring", "_system", "_wire"},
    "protocol": {"errors", "limits", "_resp"},
    "rdb": {"errors", "limits", "_rdb"},
    "worker": GROUND
    | {"future", "protocol", "rdb", "security"}
    | {"_dice", "_digest", "_elements", "_entry", "_glob", "_hll", "_lua", "_memory", "_ranks"}
    | {"_resp", "_routing"},
    "sharding": GROUND  # `serving` gives it a `Replica`
    | {"client", "compiled", "future", "protocol", "rdb", "security", "storage", "worker"}
    | {"_entry", "_resp", "_routing"},
    "serving": GROUND
    | {"sharding"}
    | {"common", "future", "link", "security", "storage", "worker", "protocol", "rdb", "_system"}
    | CODECS,
    "machines": GROUND | {"future", "protocol", "worker", "_digest", "_elements", "_entry"},
    "ready": {"errors", "machines"},  # as any program could write them
    "zookeeper": {"errors", "machines"}  # a program: the rest are the package's public names
    | {"Index", "Login", "Machine", "Node", "RaftException", "__version__", "read", "write"},
    "client": GROUND | {"future", "machines", "protocol", "_resp", "_routing"},
    "tasks": {"errors", "future", "link", "machines"},
    "peer": {"address"},
    "web": {"address", "future", "errors", "limits", "version"},  # asks its node for facts
    "relay": GROUND
    | {"client", "future", "link", "machines", "protocol", "serving", "storage", "worker"}
    | {"_entry", "_resp"},
    "life": GROUND | {"link", "machines", "relay", "serving", "tasks", "web", "worker"},
    "embedding": {"future", "life", "serving"},
    "node": GROUND
    | {"client", "future", "embedding", "log", "machines", "peer", "serving", "tasks", "worker"}
    | {"zookeeper"},
    "deferred": {"node"},
    "raft": GROUND
    | {"common", "deferred", "flags", "machines", "node", "storage", "worker"}
    | {"configuration", "serving", "sharding"},
    "log": GROUND | {"future", "storage", "_entry"},
    "resp": {"protocol"},
    "recover": GROUND | {"consensus", "flags", "sharding", "storage"},
    "moving": GROUND  # drives clusters from outside, but for `restore`
    | {"client", "flags", "rdb", "serving", "sharding", "storage", "worker"}
    | {"_rdb", "_resp", "_routing"},
    "console": GROUND | {"client", "flags", "link", "moving", "sharding", "worker", "_resp"},
    "bench": {"errors", "flags", "version"}  # drives programs from outside
    | {"Machine", "raft", "read", "write"},  # the public names that those programs use
    "replay": GROUND
    | {"flags", "machines", "node", "serving", "storage", "worker", "_digest", "_entry", "_resp"},
    "testing": GROUND  # for tests of programs: nothing imports it
    | {"client", "future", "log", "machines", "node", "replay", "serving", "storage", "worker"}
    | {"_entry"},
    "versions": {"client", "errors", "flags", "moving", "replay"},
    "cli": GROUND
    | {"bench", "console", "flags", "moving", "raft", "recover", "replay", "sharding", "storage"}
    | {"serving", "versions"},
    "run_raft": {"cli"},
    "__main__": {"cli"},
    "__init__": GROUND
    | {"future", "machines", "node", "raft", "resp", "protocol"}
    | {"tasks", "worker"},
}

# The standard modules that the core may import. It must have no I/O, clock or randomness.
CORE_STDLIB = {
    "__future__", "bisect", "collections", "dataclasses", "enum", "heapq", "itertools",
    "operator", "random", "typing",
}  # fmt: skip


# Imports flow in one direction. These exceptions import a class only for type annotations, and are
# listed with the reason.
BACKWARDS: dict[str, tuple[set[str], str]] = {
    "serving.clients.connection": (
        {"serving.clients.front", "serving.clients.monitoring", "serving.clients.subscribing",
         "serving.clients.transactions"},
        "what is done for a connection gets it as it is: a protocol would repeat all its fields",
    ),
    "serving.process.service": (
        {"serving.process.stopping"}, "the steps of an end are those of the service",
    ),
    "worker.data.store": (
        {"worker.data.databases"}, "it hands out whole stores, and each store can reach the others",
    ),
}  # fmt: skip


SOCKETS: set[str] = {"socket", "socketserver", "ssl"}


def package_of(path: Path) -> str:
    parts = path.relative_to(PACKAGE).with_suffix("").parts
    return parts[0]


def test_imports_follow_the_law() -> None:
    wrong = []
    for path in PYTHON:
        package = package_of(path)
        assert package in LAW, f"{path} stands in no known room"
        for name, line in imports(path):
            target = name.split(".")[1] if "." in name else "__init__"
            if name.startswith("pyraft_fast") and target != package and target not in LAW[package]:
                wrong.append(f"{path}:{line}: {package} may not import {target}")
    assert not wrong


def name_of(path: Path) -> str:
    parts = path.relative_to(PACKAGE).with_suffix("").parts
    return ".".join(part for part in parts if part != "__init__")


NAMES = {name_of(path) for path in PYTHON}


def for_types_alone(path: Path) -> set[int]:
    """The lines that only a type checker sees."""
    return {
        line
        for _, node in nodes_of([path])
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
        for line in range(node.body[0].lineno, (node.body[-1].end_lineno or 0) + 1)
    }


def arrows(path: Path) -> Iterator[tuple[str, int]]:
    """The modules of ours that a module imports, with line numbers."""
    for _, node in nodes_of([path]):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("pyraft_fast"):
            package = (node.module or "").removeprefix("pyraft_fast").removeprefix(".")
            for alias in node.names:
                name = f"{package}.{alias.name}".removeprefix(".")
                yield (name if name in NAMES else package), node.lineno


def test_modules_import_in_one_direction() -> None:
    paths = {
        name_of(path): path for path in PYTHON if path.parent != PACKAGE or path.stem[0] != "_"
    }
    backwards = {(by, name) for name, (those, _) in BACKWARDS.items() for by in those}
    seen = set()
    graph: dict[str, set[str]] = {name: set() for name in paths}
    for name, path in paths.items():
        for target, line in arrows(path):
            if (name, target) in backwards:
                seen.add((name, target))
                assert line in for_types_alone(path), f"{path}:{line}: only for types"
            elif target in paths:
                graph[name].add(target)
    assert seen == backwards, "what is not imported needs no permission"
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        pytest.fail("they import each other: " + " <- ".join(error.args[1]))


def test_a_shard_knows_neither_its_front_nor_sockets() -> None:
    for path in (PACKAGE / "serving").rglob("*.py"):
        if path.parent.name == "process":
            continue
        found = {target for target, _ in arrows(path) if target.startswith("serving.process")}
        if path.parent.name != "clients":
            found |= {target for target, _ in arrows(path) if target.startswith("serving.clients")}
            found |= {target for target, _ in imports(path)} & SOCKETS
        assert not found, f"{name_of(path)} imports {found}: is it in the right folder?"


def test_the_rules_know_no_io_clock_or_random_numbers() -> None:
    for path in (PACKAGE / "core").glob("*.py"):
        for name, line in imports(path):
            top = name.split(".")[0]
            assert top in {"pyraft_fast", *CORE_STDLIB}, f"{path}:{line}: the core imports {name}"


def test_consensus_and_shards_take_their_clocks_from_a_system() -> None:
    """A clock that the simulator cannot replace would make its runs differ from each other."""
    paths = [*(PACKAGE / "consensus").glob("*.py"), *(PACKAGE / "serving" / "replica").glob("*.py")]
    found = [path.name for path in paths if "time" in dict(imports(path))]
    assert found == ["rescue.py"]  # a tool for stopped nodes


def test_the_core_imports_random_only_for_its_type() -> None:
    """The core may import `random` only to annotate the generator that it is given."""
    for path in (PACKAGE / "core").glob("*.py"):
        for _, node in nodes_of([path]):
            if not isinstance(node, ast.Attribute) or not isinstance(node.value, ast.Name):
                continue
            if node.value.id == "random":
                assert node.attr == "Random", f"{path}:{node.lineno}: random.{node.attr}"


def test_importing_any_module_leaves_logging_alone() -> None:
    names = sorted(name for name in NAMES if name and "__main__" not in name)
    names.remove("bench.syncobj_driver")  # it needs a package that we do not depend on
    code = (
        "import importlib, logging\n"
        f"for name in {names}: importlib.import_module('pyraft_fast.' + name)\n"
        "assert not logging.getLogger().handlers\n"
        "assert not logging.getLogger('pyraft_fast').level\n"
    )
    subprocess.run([sys.executable, "-c", code], check=True, cwd=ROOT)


def test_no_test_file_is_imported() -> None:
    """Shared helpers belong in support modules. The search also covers programs in strings."""
    pattern = re.compile(r"^\W*(?:from|import) (?:tests\b|\.)[\w., ]*\btest_\w+", re.MULTILINE)
    found = {
        str(path.relative_to(ROOT)): lines
        for path in (ROOT / "tests").rglob("*.py")
        if (lines := pattern.findall(path.read_text()))
    }
    assert not found
