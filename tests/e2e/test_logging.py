"""A program that sets up logging gets each line of its node once, in its own format."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import logging
from pyraft_fast import raft
{before}
node = raft.make_default_node(argv=["-a", "127.0.0.1:5010"])
{after}
node.log_info("news")
"""
ON_ROOT = "logging.basicConfig(format='own %(message)s')"
ON_OURS = "logging.getLogger('pyraft_fast').addHandler(logging.StreamHandler())"


@pytest.mark.parametrize(
    ("before", "after", "starts"),
    [
        ("", "", ["[INF"]),
        (ON_ROOT, "", ["own "]),
        ("", ON_ROOT, ["own "]),
        (ON_OURS, "", ["[127"]),
        ("logging.getLogger('pyraft_fast').setLevel('ERROR')", "", []),
    ],
    ids=["never", "before", "after", "on our logger", "its own level"],
)
def test_a_line_appears_once(before: str, after: str, starts: list[str]) -> None:
    command = [sys.executable, "-c", PROGRAM.format(before=before, after=after)]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert [line[:4] for line in done.stderr.splitlines()] == starts
