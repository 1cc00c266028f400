"""Lists of names in the manual must match the code."""

import re
import runpy
from importlib import import_module

import pytest

from tests import ROOT

DOCS = ROOT / "docs"
WITHOUT_ENTRY = {"Node", "__version__", "raft", "resp", "RaftException"}  # the last is under errors
PUBLIC = runpy.run_path(str(ROOT / "tools/site_pages.py"))["public_names"](
    (DOCS / "api.md").read_text()
)


@pytest.mark.parametrize("inner", ["", ".client", ".ready", ".testing"])
def test_the_api_reference_lists_every_exported_name(inner: str) -> None:
    package = f"pyraft_fast{inner}"
    exported = set(import_module(package).__all__) - WITHOUT_ENTRY
    assert {f"{package}.{name}" for name in exported} <= set(PUBLIC)


def test_every_name_in_the_api_reference_exists() -> None:
    for dotted in PUBLIC:
        module, _, name = dotted.rpartition(".")
        assert hasattr(import_module(module), name), dotted


def test_the_manual_and_the_examples_import_only_public_names() -> None:
    public = {*PUBLIC, *(f"pyraft_fast.{name}" for name in [*WITHOUT_ENTRY, "errors"])}
    imported = {
        f"{module}.{name}"
        for path in [ROOT / "README.md", *DOCS.rglob("*.md"), *ROOT.glob("examples/**/*.py")]
        for module, names in re.findall(r"from (pyraft_fast\S*) import (.*)", path.read_text())
        for name in re.match(r"[\w, ]*", names)[0].replace(",", " ").split()
    }
    assert imported - public == set()


def test_the_chart_shows_figures_from_the_manual() -> None:
    """If this fails, run `python tools/speed_chart.py`."""
    draw = runpy.run_path(str(ROOT / "tools/speed_chart.py"))["draw"]
    assert (DOCS / "pictures/speed.svg").read_text() == draw()
