"""Reads the systemd unit and the Dockerfile, and repeats the build stage of the image."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from tests import ROOT

SYSTEMD = ROOT / "examples" / "systemd"


def unit(file: str = "pyraft-fast.service") -> dict[str, list[str]]:
    text = (SYSTEMD / file).read_text().replace("\\\n", "")
    found: dict[str, list[str]] = {}
    for name, value in re.findall(r"^(\w+)=(.*)$", text, re.MULTILINE):
        found.setdefault(name, []).append(value)
    return found


def steps() -> list[tuple[str, str]]:
    text = re.sub(r"\\\n", " ", (ROOT / "Dockerfile").read_text())
    lines = [line for line in text.splitlines() if line and not line.startswith("#")]
    return [(line.split(None, 1)[0], line.split(None, 1)[1]) for line in lines]


def build_wheel(tree: Path, folder: Path) -> Path:
    """Repeat the build stage: build a wheel from only the files of `tree` that the stage copies.

    tests/repo/test_packaging.py builds its wheels this way.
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
