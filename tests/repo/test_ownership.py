"""State has one owner. mypy checks that for each class, with the plugin in tools/ownership.py."""

import ast
import runpy
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.sources import PACKAGE, PYTHON, nodes_of, tree_of

PLUGIN = "tools/ownership.py"
OWNER = """
class Stats:
    commands = 0

class Door:
    commands = 0
    is_open = False

def open_door(door: Door) -> None:
    door.is_open = True
"""
STRANGER = """
from typing import Protocol
from pyraft_fast._server.clients.front import Door, Stats

class Gate(Door):
    def close(self, other: "Gate") -> None:
        self.is_open = other.is_open = False

class Closable(Protocol):
    is_open: bool

def meddle(stats: Stats, doors: list[Door], either: Stats | Door, closable: Closable) -> None:
    stats.commands += doors[0].commands
    doors[0].commands += 1  # refused
    doors[0].is_open, _ = True, 0  # refused
    either.commands = 0  # refused
    closable.is_open = False  # refused
"""


def test_the_plugin_tells_classes_apart_that_have_the_same_field(tmp_path: Path) -> None:
    assert PLUGIN in tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["plugins"]
    clients = tmp_path / "pyraft_fast/_server/clients"
    clients.mkdir(parents=True)
    for folder in (clients, *clients.parents[:2]):
        (folder / "__init__.py").touch()
    (clients / "front.py").write_text(OWNER)
    (clients / "stranger.py").write_text(STRANGER)
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nplugins = {ROOT / PLUGIN}\n")

    words = [sys.executable, "-m", "mypy", "--no-error-summary", "pyraft_fast"]
    lines = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True).stdout.splitlines()
    refused = [at for at, line in enumerate(STRANGER.splitlines(), 1) if line.endswith("refused")]
    assert [int(line.split(":")[1]) for line in lines] == refused
    assert all(line.endswith("[ownership]") for line in lines)


def definition_of(owner: str) -> ast.ClassDef:
    *module, name = owner.split(".")
    path = PACKAGE.joinpath(*module).with_suffix(".pyi" if module[0] == "_native" else ".py")
    classes = {node.name: node for node in tree_of(path).body if isinstance(node, ast.ClassDef)}
    return classes[name]


def names_in(definition: ast.ClassDef) -> set[str]:
    return {
        getattr(node, field)
        for node in ast.walk(definition)
        for field in ("attr", "id", "name")
        if hasattr(node, field)
    }


@pytest.mark.long  # it parses the whole package
def test_every_exception_names_a_field_that_is_assigned_from_outside() -> None:
    plugin = runpy.run_path(str(ROOT / PLUGIN))
    assigned = {
        node.attr
        for _, node in nodes_of(PYTHON)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if ast.unparse(node.value) != "self"
    }

    def open_fields(owner: str) -> set[str]:
        return names_in(definition_of(owner)) & assigned

    assert [owner for owner in plugin["RECORDS"] if not open_fields(owner)] == []
    unused = {
        owner: {*names.split()} - open_fields(owner)
        for owner, names in plugin["ATTRIBUTES"].items()
    }
    assert {owner: names for owner, names in unused.items() if names} == {}
