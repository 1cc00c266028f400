"""Lists of names in the manual must match the code."""

from __future__ import annotations

import re
from importlib import import_module
from pathlib import Path

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._commands.spec import SPECS
from tests import ROOT
from tests.unit.server.rows_of import rows_of

DOCS = ROOT / "docs"
WITHOUT_ENTRY = {"Node", "__version__", "raft", "resp", "RaftException"}  # the last is under errors


@pytest.mark.parametrize("package", ["pyraft_fast", "pyraft_fast.client", "pyraft_fast.testing"])
def test_the_api_reference_lists_every_exported_name(package: str) -> None:
    listed = re.findall(rf"(?m)^::: {package}\.(\w+)$", (DOCS / "api.md").read_text())
    assert set(import_module(package).__all__) - WITHOUT_ENTRY <= set(listed)


def test_the_manual_and_the_examples_import_only_public_names() -> None:
    reference = (DOCS / "api.md").read_text()
    public = {
        *re.findall(r"(?m)^::: (\S+)$", reference),
        *(f"pyraft_fast.{n}" for n in WITHOUT_ENTRY),
    }
    public |= {f"pyraft_fast.ready.{name}" for name in import_module("pyraft_fast.ready").__all__}
    errors = reference.partition("::: pyraft_fast.errors")[2].partition("members:")[2]
    public |= {f"pyraft_fast.errors.{name}" for name in re.findall(r"\w+", errors)}
    imported = {
        f"{module}.{name}"
        for path in [ROOT / "README.md", *DOCS.glob("*.md"), *ROOT.glob("examples/**/*.py")]
        for module, names in re.findall(r"from (pyraft_fast\S*) import (.*)", path.read_text())
        for name in re.match(r"[\w, ]*", names)[0].replace(",", " ").split()
    }
    assert imported - public == set()


def test_the_manual_names_the_commands_that_a_handler_cannot_replace(tmp_path: Path) -> None:
    node = RaftNode("1", "127.0.0.1:5010", folder=tmp_path)
    for name in SPECS:
        node.worker.handler[name] = [lambda node, words: None, "a", 0, 0]
    page = (DOCS / "handlers.md").read_text()
    sentence = page.partition("except for the connection commands:")[2].partition(". ")[0]
    assert re.findall(r"`(.*?)`", sentence) == rows_of(node).hidden()
