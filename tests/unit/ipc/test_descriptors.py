"""A child lets go of the program's files, and none of its own files gets one of their numbers."""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import os
from pyraft_fast._runtime import fork

log = os.open("log", os.O_WRONLY | os.O_CREAT)
kept = os.open("kept", os.O_WRONLY | os.O_CREAT)
high = os.dup2(log, 200)
{prepare}
fork.release_all_but(kept)
os.open("snapshot", os.O_WRONLY | os.O_CREAT)
for fd in (1, log, kept, high):
    os.write(fd, b"line")
"""


@pytest.mark.parametrize("prepare", ["", "os.close(1)", "fork.DESCRIPTORS = 'not mounted'"])
def test_writes_to_released_descriptors_go_nowhere(tmp_path: Path, prepare: str) -> None:
    program = PROGRAM.format(prepare=prepare)
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
    files = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    assert files == {"log": b"", "kept": b"line", "snapshot": b""}
