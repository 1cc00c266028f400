"""Checks the Dockerfile by reading it and by repeating the steps of its build stage.

No container engine is needed.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys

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


def test_entrypoint_takes_the_same_flags_as_the_command() -> None:
    table = dict(steps())
    words = json.loads(table["ENTRYPOINT"]) + json.loads(table["CMD"])
    assert words[0] == "pyraft-fast"
    code = (
        "import argparse, sys; from pyraft_fast import raft\n"
        "args = raft.parse_default_args(argparse.ArgumentParser(), sys.argv[1:])\n"
        "print(args.folder, args.addr.rpartition(':')[2])\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", code, *words[1:]], capture_output=True, text=True, cwd=ROOT
    )
    assert done.stdout == "/data 5010\n", done


def test_another_container_with_the_same_volume_is_the_same_node() -> None:
    table = dict(steps())
    words = json.loads(table["ENTRYPOINT"]) + json.loads(table["CMD"])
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
