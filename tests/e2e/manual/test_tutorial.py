"""docs/tutorial.md shows the files of examples/tutorial, and its commands print what it says."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

from tests.e2e.cluster import ROOT, WAIT_SECONDS, eventually, with_ports
from tests.e2e.command_line import Dev, web_ports

PAGE = (ROOT / "docs" / "tutorial.md").read_text()
FILES = dict(re.findall(r"(?s)Save this as `(.*?)`.*?```python\n(.*?)```", PAGE))


def follow(session: str, web: list[int]) -> None:
    """Run the commands of a console block, with these ports in place of 8001 to 8003."""
    session = with_ports(session, dict(zip(("8001", "8002", "8003"), web, strict=True)))
    for step in session.split("$ ")[1:]:
        line, _, shown = step.partition("\n")
        # A server opens its port only once its node is ready, so the first attempt may be refused.
        words = [*shlex.split(line), "--silent", "--retry", "30", "--retry-connrefused"]
        words += ["--retry-delay", "1", "--noproxy", "*"]
        assert subprocess.check_output(words, text=True, timeout=WAIT_SECONDS) == shown.strip()


def test_the_page_shows_the_files_of_the_example() -> None:
    folder = ROOT / "examples" / "tutorial"
    assert {file.name: file.read_text() for file in folder.glob("*.py")} == FILES


def test_the_service_survives_its_leader(tmp_path: Path) -> None:
    for name, code in FILES.items():
        (tmp_path / name).write_text(code)
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True)

    web = web_ports()
    (command,) = re.findall(r"(?m)^pyraft-fast dev (.*)", PAGE)
    words = command.replace("800{n}", f"{web[0] // 10}{{n}}").split()
    before, without_leader, after = re.findall(r"(?s)```console\n(.*?)```", PAGE)
    with Dev(tmp_path, sys.executable, "-m", *words) as dev:
        dev.pages()
        follow(before, web)
        dev.type("k")
        killed = eventually(lambda: re.search(r"Killed node (\d)", dev.text()), what=dev.text)
        web.insert(0, web.pop(int(killed[1]) - 1))  # the page assumes that it was node 1
        follow(without_leader, web)
        dev.type("r")
        follow(after, web)

        dev.type("2 3")
        eventually(lambda: dev.text().count("Killed node") == 3, what=dev.text)
        ask = ["curl", "--silent", "--include", "--noproxy", "*", f"localhost:{min(web)}/seats/a1"]
        assert subprocess.check_output(ask, timeout=WAIT_SECONDS).startswith(b"HTTP/1.1 503")
