"""The Python builds that uv installs are made for an old C library, and lack a few things."""

from __future__ import annotations

import re
import subprocess
import sys

from tests.support.sources import CYTHON, PYTHON

MISSING = re.compile(
    r"os\.(memfd_create|getrandom|copy_file_range)\(|os\.MFD_|fcntl\.F_\w*SEAL|socket\.TCP_NOTSENT"
)
CLOSING = """
import os
from pyraft_fast._fork import close_all_but

def closerange(low, high, real=os.closerange):
    assert high <= 41, "these builds try each number in turn"
    real(low, high)

os.closerange = closerange
for fd in (3, 19, 20, 21, 40):
    os.dup2(1, fd)
close_all_but(20)
print([fd for fd in range(1, 50) if os.path.lexists(f"/proc/self/fd/{fd}")])
"""


def test_the_product_uses_nothing_that_standalone_builds_lack() -> None:
    assert not [path for path in PYTHON + CYTHON if MISSING.search(path.read_text())]


def test_a_snapshot_writer_closes_descriptors_only_up_to_the_highest_open_one() -> None:
    done = subprocess.run([sys.executable, "-c", CLOSING], capture_output=True, text=True)
    assert done.stdout == "[1, 2, 20]\n", done.stderr
