"""A program that sets up logging gets each line of its node once, in its own format."""

import logging
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import free_port

PROGRAM = """
import logging
from pyraft_fast import raft
{before}
node = raft.make_default_node(argv=["-a", "127.0.0.1:5010"])
{after}
node.log_info("news")
"""
ON_ROOT = "logging.basicConfig(format='own %(message)s', level='INFO')"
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


@pytest.mark.parametrize(
    ("flags", "is_late", "level"),
    [
        ([], False, logging.ERROR),
        ([], True, logging.ERROR),
        (["-loglevel", "info"], False, logging.INFO),
        (["--config", "node.conf"], False, logging.INFO),
    ],
    ids=["before", "before the start", "flag", "file"],
)
def test_the_level_of_the_program_counts_unless_the_node_is_given_one(
    tmp_path: Path, flags: list[str], is_late: bool, level: int
) -> None:
    (tmp_path / "node.conf").write_text("loglevel info\n")
    create = "node = raft.make_default_node()"
    set_up = "logging.basicConfig(level='ERROR')"
    lines = ["import logging", "from pyraft_fast import raft"]
    lines += [create, set_up, "node.start()"] if is_late else [set_up, create]
    lines += ["print(node.logger.getEffectiveLevel())"]
    command = [sys.executable, "-c", "\n".join(lines), "-a", f"127.0.0.1:{free_port()}", *flags]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert int(done.stdout) == level
