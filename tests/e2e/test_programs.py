"""The programs in docs/programs.md, as a reader would run them."""

from __future__ import annotations

import ast
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, eventually, free_port, with_ports

BLOCKS = re.findall(r"```python\n(.*?)```", (ROOT / "docs/programs.md").read_text(), re.DOTALL)


@pytest.mark.parametrize("block", BLOCKS, ids=lambda block: block.splitlines()[0])
def test_an_example_is_python(block: str) -> None:
    compile(block, "programs.md", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


def test_the_shop_ships_whoever_leads(tmp_path: Path) -> None:
    ports = {name: free_port() for name in ("5010", "5020", "5030")}
    text = with_ports(BLOCKS[0], ports)
    (tmp_path / "shop.py").write_text(text)
    running: dict[str, subprocess.Popen[bytes]] = {}

    def start(me: str) -> Path:
        out = tmp_path / f"{me}.out"
        with out.open("wb") as file:
            running[me] = subprocess.Popen(
                [sys.executable, "shop.py", me], cwd=tmp_path, stdout=file, stderr=file,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
            )  # fmt: skip
        return out

    def has_shipped(out: Path) -> bool:
        assert "Traceback" not in out.read_text(), out.read_text()
        return "shipped" in out.read_text()

    try:
        for out in [start(me) for me in "123"]:
            eventually(lambda out=out: has_shipped(out), what=out.read_text)
        for me in "123":
            running[me].kill()
            running[me].wait()
            out = start(me)
            eventually(lambda out=out: has_shipped(out), what=out.read_text)
        for me in "123":
            running[me].send_signal(signal.SIGTERM)
        assert [process.wait(60) for process in running.values()] == [0, 0, 0]
    finally:
        for process in running.values():
            process.kill()
