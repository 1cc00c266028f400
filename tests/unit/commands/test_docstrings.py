"""A handler's keys come from its docstring, also where Python drops docstrings."""

import subprocess
import sys
from pathlib import Path

from tests import ROOT

PROGRAM = '''
from pyraft_fast._commands.handlers.specs import spec_for

def cas(node, words):
    """`CAS key expected value`: sets a key."""

print(spec_for("cas", cas, "write", 4, 4).keys.of(["cas", "k", "a", "b"]))
'''


def optimized(*arguments: str) -> subprocess.CompletedProcess[str]:
    words = [sys.executable, "-B", "-OO", *arguments]
    return subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=True)


def test_docstring_is_read_from_the_source(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    done = optimized(str(tmp_path / "program.py"))
    assert (done.stdout, done.stderr) == ("['k']\n", "")


def test_missing_source_is_reported() -> None:
    done = optimized("-c", f"exec(compile({PROGRAM!r}, 'nowhere', 'exec'))")
    assert "the keys of handler 'cas' are unknown" in done.stderr
