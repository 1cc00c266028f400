"""A reload of gunicorn gives a dedicated node the workers' code and settings, without an outage."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest

from tests.e2e.cluster import alive, connect, eventually, free_port
from tests.e2e.web_servers import WebServer

pytestmark = pytest.mark.long

PROGRAM = """
import functools, glob, json, os, time
from pathlib import Path
from pyraft_fast import Machine, raft, write

# A test can hold up the import in either kind of process.
kind = "worker" if os.getppid() == os.getsid(0) else "node"
while f"hold-{kind}" in os.listdir():
    Path(f"held-{kind}").write_text(str(os.getpid()))
    time.sleep(0.05)

FEE = int(os.environ.get("FEE", 1))
if Path(".env").is_file():
    FEE = int(Path(".env").read_text())
for name in glob.glob("settings/*.txt"):
    FEE = int(Path(name).read_text())
try:
    from local_settings import FEE
except ImportError:
    pass

@functools.cache
def price():
    return int(Path("price.txt").read_text())

class Shop(Machine):
    @write
    def price(self) -> int:
        return price()

    @write
    def count_in_file(self) -> None:
        Path("count.txt").write_text(Path("count.txt").read_text() + "|")

    @write
    def fee(self) -> int:
        return FEE

def app(environ, respond):
    respond("200 OK", [("Content-Type", "application/json")])
    return [json.dumps([FEE, node.retrying(30).sync[Shop].fee()]).encode()]

node = raft.make_default_node(variable="NODE", machines=[Shop])
node.start()
Path(f"{kind}.{os.getpid()}").touch()
"""
NUMBERED_WORKERS = """
import os
def post_fork(server, worker):
    os.environ["WORKER"] = str(worker.age)
"""


class ReloadingServer(WebServer):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder, "-m gunicorn shop:app -w 2 -b 127.0.0.1:PORT")
        self.http = f"127.0.0.1:{free_port()}"
        (folder / "shop.py").write_text(PROGRAM)
        (folder / "settings").mkdir()

    def open(self) -> None:
        self.start(f"--dedicated --http {self.http}")
        self.wait_ready()

    def workers(self) -> list[int]:
        pids = [int(path.suffix[1:]) for path in self.folder.glob("worker.*")]
        return [pid for pid in pids if alive(pid)]

    def passes(self, probe: str) -> bool:
        return httpx2.get(f"http://{self.http}/{probe}", trust_env=False).is_success

    def wait_ready(self) -> None:
        eventually(lambda: len(self.workers()) == 2, what=self.output.read_text)
        eventually(lambda: self.passes("readyz"), ignoring=(httpx2.TransportError,))

    def reload(self) -> None:
        old_workers = self.workers()
        self.process.send_signal(signal.SIGHUP)
        eventually(lambda: not any(map(alive, old_workers)))

    def reload_until_import(self, kind: str) -> int:
        """Deploy a new fee. Returns the pid of a process whose import is held up."""
        (self.folder / "shop.py").write_text(PROGRAM.replace('"FEE", 1', '"FEE", 20'))
        (self.folder / f"hold-{kind}").touch()
        self.reload()
        return int(eventually((self.folder / f"held-{kind}").read_text, ignoring=(OSError,)))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[ReloadingServer]:
    site = ReloadingServer(tmp_path)
    yield site
    site.stop(signal.SIGKILL)


@pytest.mark.parametrize("kind", ["worker", "node"])
def test_the_old_node_serves_during_an_import_but_holds_up_a_rollout(
    site: ReloadingServer, kind: str
) -> None:
    site.open()
    site.reload_until_import(kind)
    with connect(site.node_port) as client:
        assert client.execute_command("shop.fee") == 1
    assert site.passes("serving")
    assert not site.passes("readyz")
    assert not site.workers()
    (site.folder / f"hold-{kind}").unlink()
    assert site.ask("GET", "/") == (200, [20, 20])
    site.wait_ready()


@pytest.mark.parametrize("victim", ["old", "new"])
def test_a_reload_survives_the_death_of_either_process(site: ReloadingServer, victim: str) -> None:
    site.open()
    pids = {"old": site.owner(), "new": site.reload_until_import("node")}
    os.kill(pids[victim], signal.SIGKILL)
    (site.folder / "hold-node").unlink()
    assert site.ask("GET", "/") == (200, [20, 20])
    site.wait_ready()
    eventually(lambda: set(filter(alive, pids.values())) <= {site.owner()})


def test_the_shutdown_command_also_ends_a_successor(site: ReloadingServer) -> None:
    site.open()
    successor = site.reload_until_import("node")
    with connect(site.node_port) as client:
        client.shutdown()
    eventually(lambda: not alive(successor))


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("local_settings.py", "FEE = 2"),
        (".env", "2"),
        ("settings/fee.txt", "2"),
        ("gunicorn.conf.py", "raw_env = ['FEE=2']"),
    ],
)
def test_writes_have_the_settings_of_the_new_workers(
    site: ReloadingServer, file: str, text: str
) -> None:
    site.open()
    (site.folder / file).write_text(text)
    site.reload()
    assert site.ask("GET", "/") == (200, [2, 2])


@pytest.mark.parametrize("configuration", ["", NUMBERED_WORKERS], ids=["plain", "numbered"])
def test_new_workers_with_the_same_settings_keep_the_node(
    site: ReloadingServer, configuration: str
) -> None:
    (site.folder / "gunicorn.conf.py").write_text(configuration)
    site.open()
    if configuration:
        eventually(lambda: "differ in WORKER" in site.output.read_text())
    owner = site.owner()
    (site.folder / "count.txt").touch()
    with connect(site.node_port) as client:  # the process changes files of its own
        client.execute_command("shop.count_in_file")
        client.save()
    site.reload()
    site.wait_ready()
    assert site.owner() == owner


def test_a_variable_counts_again_once_the_workers_agree_on_it(site: ReloadingServer) -> None:
    """They differ in a setting for a moment if it is corrected between two quick reloads."""
    configuration = site.folder / "gunicorn.conf.py"
    configuration.write_text(NUMBERED_WORKERS.replace("WORKER", "FEE"))
    site.open()
    eventually(lambda: "differ in FEE" in site.output.read_text())
    configuration.write_text("raw_env = ['FEE=50']")
    site.reload()
    eventually(lambda: site.ask("GET", "/") == (200, [50, 50]))


def test_a_reload_brings_a_file_that_a_write_has_loaded_at_its_first_call(
    site: ReloadingServer,
) -> None:
    site.open()
    for price in (5, 70):
        (site.folder / "price.txt").write_text(str(price))
        site.reload()
        site.wait_ready()
        with connect(site.node_port) as client:
            assert client.execute_command("shop.price") == price
