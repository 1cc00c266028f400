"""Checks the Dockerfile by reading it and by repeating the steps of its build stage.

No container engine is needed.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def steps() -> list[tuple[str, str]]:
    text = re.sub(r"\\\n", " ", (ROOT / "Dockerfile").read_text())
    lines = [line for line in text.splitlines() if line and not line.startswith("#")]
    return [(line.split(None, 1)[0], line.split(None, 1)[1]) for line in lines]


def test_two_slim_stages_and_a_non_root_user_with_a_volume() -> None:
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


def build_wheel(tree: Path, folder: Path) -> Path:
    """Repeat the build stage: build a wheel from only the files of `tree` that the stage copies.

    tests/test_packaging.py builds its wheels this way.
    """
    source, wheels = folder / "src", folder / "wheels"
    source.mkdir()
    for kind, rest in steps():
        *names, target = shlex.split(rest)
        if kind == "COPY" and not names[0].startswith("--from"):
            for name in names:
                place = source / (name if target == "./" else target)
                if (tree / name).is_dir():
                    shutil.copytree(tree / name, place)
                else:
                    shutil.copy2(tree / name, place)
    (command,) = re.findall(r"pip (wheel .*)", _run_steps())
    words = shlex.split(command.replace("/wheels", str(wheels)))
    quick = {**os.environ, "PYRAFT_FAST_OBJECTS": str(ROOT / "build" / "objects")}
    # This environment has the build requirements, and was itself built without isolation.
    build = [sys.executable, "-m", "pip", *words, "--no-deps", "--no-build-isolation", "-q"]
    subprocess.run(build, check=True, cwd=source, env=quick)
    (wheel,) = wheels.glob("pyraft_fast-*.whl")
    return wheel


def _run_steps() -> str:
    return "\n".join(rest for kind, rest in steps() if kind == "RUN")


def test_what_is_copied_is_not_hidden_by_dockerignore() -> None:
    allowed = {
        line[1:] for line in (ROOT / ".dockerignore").read_text().split() if line.startswith("!")
    }
    for kind, rest in steps():
        words = shlex.split(rest)
        if kind == "COPY" and not words[0].startswith("--from"):
            for name in words[:-1]:
                assert name in allowed, name
