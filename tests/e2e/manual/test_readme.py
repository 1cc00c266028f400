"""The README's examples run as they stand, on free ports, and print what it shows."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, WAIT_SECONDS, connect, eventually, free_port, with_ports
from tests.e2e.command_line import Dev, command
from tests.support.peers import require_program

pytestmark = pytest.mark.smoke

README = (ROOT / "README.md").read_text()
PORTS = ("5010", "5020", "5030")


def block_after(text: str, kind: str) -> str:
    return re.search(rf"(?s){re.escape(text)}.*?```{kind}\n(.*?)```", README)[1]


def without_figures(output: str) -> list[str]:
    results = [line.strip() for line in output.splitlines() if "p50" in line]
    return [re.sub(r"\d+(\.\d+)?", "N", line) for line in results]


def test_three_daemons_form_a_cluster_and_take_a_benchmark(tmp_path: Path) -> None:
    ports = {shown: free_port() for shown in PORTS}
    *starts, benchmark = with_ports(block_after("Start a cluster", "sh"), ports).splitlines()
    benchmark = benchmark.replace(
        "redis-benchmark", shlex.quote(require_program("redis-benchmark"))
    )
    (stop,) = re.findall(r"`(kill %.*?)`", README)
    path = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    with subprocess.Popen(
        ["bash", "-ec", "\n".join([*starts, "read", benchmark, stop, "wait"])],
        cwd=tmp_path,
        env={**os.environ, "PATH": path},
        text=True,
        start_new_session=True,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as shell:
        try:
            with connect(ports["5010"]) as client:
                eventually(lambda: str(client.info("raft")["raft_voters"]).count(":") == 3)
            output, _ = shell.communicate("\n", WAIT_SECONDS)
        except BaseException:
            os.killpg(shell.pid, signal.SIGKILL)
            raise
    assert shell.returncode == 0
    assert without_figures(output) == without_figures(block_after("Start a cluster", "text"))


@pytest.mark.parametrize("name", ["visits.py", "orders.py"])
def test_a_program_answers_as_shown(name: str, tmp_path: Path) -> None:
    assert f"`pyraft-fast dev {name}`" in README
    program = block_after(name, "python")
    (tmp_path / name).write_text(program)
    with Dev(tmp_path, name, program=program) as dev:
        dev.pages()
        ports = dict(zip(PORTS, dev.ports, strict=True))
        for step in block_after(name, "console").split("$ ")[1:]:
            line, _, shown = step.partition("\n")
            tool, *words = shlex.split(with_ports(line, ports), comments=True)
            if tool == "redis-cli":
                cli = require_program(tool)
                assert subprocess.check_output([cli, "--no-raw", *words], text=True) == shown
            else:
                assert command(*words, "-a", dev.ports[0]) == (0, shown)


def test_the_page_on_handlers_begins_with_the_same_program() -> None:
    assert block_after("visits.py", "python") in (ROOT / "docs/handlers.md").read_text()
