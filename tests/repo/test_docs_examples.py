"""Every Python example in the manual is valid syntax, including those that no test runs."""

import ast
import re
import runpy
import textwrap
from pathlib import Path
from unittest import mock

from pyraft_fast import raft
from tests import ROOT
from tests.support.manual import DOCS


def test_every_example_is_python() -> None:
    for page in DOCS.glob("*.md"):
        for block in re.findall(r"(?s)```python\n(.*?)```", page.read_text()):
            ast.parse(textwrap.dedent(block), page.name)


def test_programs_with_handlers_can_be_imported(tmp_path: Path) -> None:
    """A reader's test imports them, so they must not start a node or read pytest's flags."""
    scripts = [path for path in ROOT.glob("examples/*.py") if "NODE=" not in path.read_text()]
    for page in (ROOT / "README.md", DOCS / "handlers.md", DOCS / "from-pyraft.md"):
        for block in re.findall(r"(?s)```python\n(.*?)```", page.read_text()):
            if "make_default_node" in block:
                scripts.append(tmp_path / f"{len(scripts)}.py")
                scripts[-1].write_text(block)
    with mock.patch.object(raft, "parse_default_args", side_effect=AssertionError):
        for script in scripts:
            runpy.run_path(str(script))
