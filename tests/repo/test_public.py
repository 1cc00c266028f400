"""The layout shows what is public, and the paths of earlier releases still work."""

import importlib
import re
import subprocess
import sys
from importlib import import_module

import pytest

from tests import ROOT
from tests.support.sources import PACKAGE, PYTHON

# The modules of 0.4.0 that have since got an underscore.
MOVED = {
    "client": "addresses batches coroutines failures groups line retrier rules threads timers "
    "typed",
    "machines": "answer arguments attributes calls codecs commands constraints containers feed "
    "followers forms frozen gaps index machine models ordered records runner shape state table "
    "versions views",
    "machines.versions": "catalog completion conversion driver forked lineage migration registry "
    "schema steps",
    "protocol": "failures",
    "testing": "cluster comparison elsewhere entries fuzzer history importer nodes programs replay "
    "replica replies report steps timeline twin values",
}


def test_every_module_is_in_the_reference_or_has_an_underscore():
    table = (ROOT / "docs/api.md").read_text().partition("## Modules")[2].partition("--- |\n")[2]
    listed = {
        name for row in table.splitlines() for name in re.findall(r"`(.+?)`", row.split("|")[1])
    }
    with_packages = listed | {name.partition(".")[0] for name in listed}
    paths = [path.relative_to(PACKAGE).with_suffix("") for path in PYTHON]
    names = {".".join(path.parts).removesuffix(".__init__") for path in paths}
    assert {name for name in names if not re.search(r"\b_", name)} == with_packages


@pytest.mark.parametrize("package", MOVED)
def test_an_old_path_gives_the_same_module(package):
    for name in MOVED[package].split():
        old = f"{package}.{name}"
        new = f"pyraft_fast.{old.replace('.', '._', 1)}"
        module = import_module(f"pyraft_fast.{old}")
        assert module is sys.modules[module.__name__] and module.__name__ == module.__spec__.name
        assert "._" in module.__name__
        assert module is import_module(new) or name in ("feed", "state")  # these are folders


def test_a_program_may_begin_with_an_old_path():
    code = """
import pyraft_fast.machines.versions.catalog
from pyraft_fast.machines.table import Table
from pyraft_fast.client import rules
assert Table is pyraft_fast.Table
assert rules is pyraft_fast.client._rules
assert pyraft_fast.machines.versions.catalog.__name__ == "pyraft_fast.machines._versions.catalog"
"""
    subprocess.run([sys.executable, "-c", code], check=True, cwd=ROOT)


@pytest.mark.parametrize(
    "name", ["pyraft_fast.machines.tabel", "pyraft_fast.machines.versions.log"]
)
def test_a_mistyped_path_is_reported_as_it_was_written(name):
    with pytest.raises(ModuleNotFoundError, match=f"No module named '{name}'"):
        import_module(name)


@pytest.mark.parametrize("name", ["ConfigError", "SETTINGS", "Setting", "VERSION"])
def test_raft_keeps_the_names_that_releases_have_had(name: str) -> None:
    """The module no longer uses them, so they look like imports to tidy away."""
    assert hasattr(importlib.import_module("pyraft_fast.raft"), name)
