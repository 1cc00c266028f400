"""One pass through the status port and the data tools, against a node in the test's process."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast import Machine, Node, Timers, write
from pyraft_fast._output.progress import size_of
from pyraft_fast._store.agreement import AGREE, LEVEL
from tests import ROOT
from tests.e2e.cluster import connect, eventually, free_port
from tests.e2e.command_line import command
from tests.e2e.http_client import ask
from tests.e2e.redis_source import everything, fill, url
from tests.e2e.redis_source import source as source
from tests.support.samples import sample

pytestmark = pytest.mark.smoke


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def node(tmp_path: Path, port: int) -> Iterator[Node]:
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path / "n1", http=f":{port}") as made:
        yield made


def test_the_status_port_shows_a_node_but_not_its_data(node: Node, port: int) -> None:
    node.request("set", "secret-key", "secret-value")
    for probe in ("/livez", "/readyz", "/leader"):
        eventually(lambda path=probe: ask(port, path)[:2] == (200, "ok\n"))
    eventually(lambda: json.loads(ask(port, "/status.json")[1])["keys"] == 1)
    metrics = ask(port, "/metrics")[1]
    assert 'pyraft_commands_total{command="set"} 1.0' in metrics
    assert "secret" not in metrics + ask(port, "/status.json")[1]
    assert ask(port, "/")[0] == 200
    assert ask(port, "/nothing")[0] == 404
    assert ask(port, "/metrics", host="evil.example")[0] == 403


def test_data_go_from_redis_to_a_node_and_through_a_backup(
    node: Node, source: redis.Redis, tmp_path: Path
) -> None:
    fill(source)
    status, said = command("import", url(source), "--to", node.addr)
    assert status == 0, said
    assert command("backup", node.addr, tmp_path / "backup")[0] == 0
    assert command("restore", tmp_path / "backup", "-i", "2", "--dir", tmp_path / "n2")[0] == 0
    port = free_port()
    with Node("2", f"127.0.0.1:{port}", folder=tmp_path / "n2"), connect(port) as restored:
        assert everything(restored) == everything(source)


def test_versions_names_the_level_of_a_cluster(node: Node) -> None:
    status, said = command("versions", node.addr)
    assert status == 0
    assert f"cluster: level {LEVEL}\n" in said


class Seats(Machine):
    holders: dict[str, str]
    timers: Timers

    @write
    def hold(self, seat: str) -> None:
        self.holders[seat] = "ann"
        self.timers.after(900).hold(seat)


def test_timers_are_not_counted_as_items(tmp_path: Path, port: int) -> None:
    address = f"127.0.0.1:{free_port()}"
    with Node("1", address, folder=tmp_path, http=f":{port}", machines=[Seats]) as node:
        node.sync[Seats].hold("a1")

        def shown() -> list[int]:
            machines = json.loads(ask(port, "/status.json")[1])["machines"]
            return [machine["items"] for machine in machines if machine["items"]]

        assert eventually(shown) == [1]
        assert "1 item of machines" in command("status", address)[1]
        assert "1 item of machines" in command("backup", address, tmp_path / "backup")[1]


def test_the_slowest_commands_are_only_those_of_users(tmp_path: Path, port: int) -> None:
    options = {"http": f":{port}", "machines": [Seats], "insecure": True, "slow_us": 0}
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, **options) as node:
        node.sync[Seats].hold("a1")
        node.call("set", "key", "value")
        assert ask(port, "/keys.json")[0] == 200
        rows = json.loads(ask(port, "/slow.json")[1])["commands"]
        assert {row["name"] for row in rows} == {"seats.hold", "set"}
        with connect(int(node.addr.rpartition(":")[2])) as client:  # these have held up clients too
            logged = str(client.execute_command("SLOWLOG", "GET", 100))
        assert AGREE in logged and "status page" in logged


def test_a_backup_into_a_pipe_is_described_on_standard_error(node: Node, tmp_path: Path) -> None:
    words = [sys.executable, "-m", "pyraft_fast", "backup", node.addr, "-"]
    done = subprocess.run(words, capture_output=True, check=True)
    assert f"UTC, {size_of(len(done.stdout))}; all checksums match" in done.stderr.decode()
    (tmp_path / "piped").write_bytes(done.stdout)
    assert command("backup", "--check", tmp_path / "piped")[0] == 0


@pytest.mark.parametrize(
    ("module", "program", "is_found"),
    sample(
        1,
        [
            ("__init__", "kiosk", True),
            ("__main__", "kiosk", True),
            ("app", "./kiosk/", True),
            ("state", "kiosk.state", True),
            ("state", "kiosk", False),
        ],
    ),
)
def test_a_program_may_be_a_package(node, tmp_path, module, program, is_found) -> None:
    package = tmp_path / "kiosk"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "names.py").write_text("VARIABLE = 'NODE'")
    (package / f"{module}.py").write_text(
        "from pyraft_fast import raft\nfrom .names import VARIABLE\n"
        "node = raft.make_default_node(variable=VARIABLE)"
    )
    words = [sys.executable, "-m", "pyraft_fast", "versions", node.addr, "--program", program]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode == 0) == is_found, done.stderr
    assert is_found or "as in kiosk.state:node" in done.stderr


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_the_page_does_not_wrap_a_date_like_a_long_text() -> None:
    script = (ROOT / "pyraft_fast/_server/web/page/state.js").read_text()
    texts = ["2030-01-02T03:04:05.678000Z", "2030-01-02 03:04:05+01:00", "2030-01-02 was rainy"]
    script += f"console.log(...{json.dumps(texts)}.map(valueClass));"
    assert subprocess.check_output(["node"], input=script, text=True) == "date date long\n"
