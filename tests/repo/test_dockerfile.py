"""Checks the Dockerfile by reading it and by repeating the steps of its build stage.

No container engine is needed.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.deployment import steps


def test_the_image_has_two_slim_stages_a_non_root_user_and_a_volume() -> None:
    kinds = [kind for kind, _ in steps()]
    bases = [rest for kind, rest in steps() if kind == "FROM"]
    assert len(bases) == 2
    assert all("-slim" in base for base in bases)
    last = kinds[len(kinds) - 1 - kinds[::-1].index("FROM") :]
    assert "USER" in last
    assert ("VOLUME", "/data") in steps()
    assert dict(steps())["USER"] == "raft"
    assert last.index("USER") < last.index("ENTRYPOINT")


def through_entrypoint(words: list[str], folder: Path) -> list[str]:
    """The arguments that `pyraft-fast` gets when a container runs with `words`."""
    (folder / "pyraft-fast").write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    (folder / "pyraft-fast").chmod(0o755)
    command = [*json.loads(dict(steps())["ENTRYPOINT"]), *words]
    return subprocess.check_output(command, env={"PATH": f"{folder}:/bin"}, text=True).splitlines()


@pytest.mark.parametrize("words", [["status"], ["state", "orders", "a b"], ["backup", "-h"]])
def test_entrypoint_passes_commands_on_unchanged(words: list[str], tmp_path: Path) -> None:
    assert through_entrypoint(words, tmp_path) == words


@pytest.mark.parametrize("words", [[], ["/redis.conf"], ["redis.conf", "-i", "a b"], ["-i", "2"]])
def test_entrypoint_starts_nodes_in_the_volume(words: list[str], tmp_path: Path) -> None:
    assert through_entrypoint(words, tmp_path) == ["--dir", "/data", *words]


def test_entrypoint_takes_the_same_flags_as_the_command(tmp_path: Path) -> None:
    words = through_entrypoint(json.loads(dict(steps())["CMD"]), tmp_path)
    code = (
        "import argparse, sys; from pyraft_fast import raft\n"
        "args = raft.parse_default_args(argparse.ArgumentParser(), sys.argv[1:])\n"
        "print(args.folder, args.addr.rpartition(':')[2])\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", code, *words], capture_output=True, text=True, cwd=ROOT
    )
    assert done.stdout == "/data 5010\n", done


def test_another_container_with_the_same_volume_is_the_same_node() -> None:
    words = json.loads(dict(steps())["CMD"])
    assert words[words.index("-i") + 1] == "1"


def test_copied_files_are_not_hidden_by_dockerignore() -> None:
    allowed = {
        line[1:] for line in (ROOT / ".dockerignore").read_text().split() if line.startswith("!")
    }
    for kind, rest in steps():
        words = shlex.split(rest)
        if kind == "COPY" and not words[0].startswith("--from"):
            for name in words[:-1]:
                assert name in allowed, name
