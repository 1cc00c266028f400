"""Marked data provoke each warning that a program can cause. The figures must show no mark."""

import contextlib
from pathlib import Path

import pytest
import redis

from pyraft_fast._server.web.server import PAGE
from tests.e2e.cluster import PATIENT, Cluster, Node, eventually, free_port
from tests.e2e.http_client import ask, login

MARK = "MARKED"
SECRET = f"{MARK}_HIDDEN"  # not even for those who may read the data
PASSWORD = "long-enough-password"
LOGIN, VISITOR = login("default", PASSWORD), login("visitor", "word")
STATE = "/state.json?machine=people&part=timers"
PRIVATE = ("/errors.json", "/keys.json", "/slow.json")
ROUTES = (*PAGE, "/livez", "/readyz", "/serving", "/leader", "/metrics", "/status.json")
PROGRAM = """
import os
from pydantic import SecretStr
from pyraft_fast import Machine, Timers, converts, raft, write

class People(Machine):
    phones: dict[str, str]
    timers: Timers

    @write
    def add(self, name: str, phone: str) -> None:
        self.phones[name] = phone

    @write
    def unlock(self, pin: SecretStr) -> None:
        int(pin.get_secret_value())

    @write
    def log_in(self, password: str) -> None:
        int(password)

    @write
    def unlock_later(self, name: str, pin: SecretStr) -> None:
        self.timers.after(0, key=name).unlock(pin)

    @write
    def crash(self, name: str) -> None:
        os.kill(os.getpid(), 9)

class Misfit(People, name="people"):
    phones: dict[str, int]

class Migrated(People, name="people", version=2, earlier=[People]):
    phones: dict[str, int]

    @converts("phones")
    @staticmethod
    def as_number(old: str) -> int:
        return int(old)

@raft.write_handler
def parse(node, text: str) -> None:
    int(text)

@raft.write_handler
def stamp(node, key: str) -> None:
    node.data[key] = f"{key} {os.getpid()}"

@raft.write_handler
def fill(node, key: str) -> None:
    node.data[key] = {f"{key}{number}": {"state": 0} for number in range(2000)}

@raft.write_handler
def spoil(node, key: str) -> None:
    node.data[key][f"{key}1000"]["state"] = {"a set"}

machine = globals()[os.environ.get("RELEASE", "People")]
node = raft.make_default_node(machines=[machine], handlers=[parse, stamp, fill, spoil])
raise SystemExit(node.run())
"""


class Page:
    """Starts a node with a password and a status page."""

    def __init__(self, node: Node, *flags: str) -> None:
        self.node, self.port = node, free_port()
        program = node.folder.with_suffix(".py")
        program.write_text(PROGRAM)
        node.program = [str(program)]
        node.env = {
            "PYRAFT_FAST_REQUIREPASS": PASSWORD,
            "PYRAFT_FAST_USER": "visitor on >word +info",
            "PYRAFT_FAST_CLUSTER_SECRET": "0123456789abcdef",
        }
        node.start("--http", f":{self.port}", *flags or ("--expect", "1"))

    def wait_ready(self) -> None:
        eventually(lambda: ask(self.port, "/readyz")[0] == 200, what=self.node.text)

    def send(self, *words: object) -> None:
        with contextlib.suppress(redis.RedisError), self.node.client(password=PASSWORD) as client:
            client.execute_command(*words)

    def deploy(self, release: str) -> None:
        self.node.stop()
        self.node.start(env={"RELEASE": release})

    def shows(self, text: str) -> None:
        """Wait until a user who may only call INFO sees the text, and check all that they see."""

        def look() -> bool:
            seen = str([ask(self.port, path, **VISITOR) for path in (*ROUTES, STATE, *PRIVATE)])
            assert MARK not in seen.upper()
            return text in seen

        eventually(look, what=lambda: f"{text}\n{self.node.text()}")
        look()  # some routes were asked before the text appeared

    def details(self, path: str = "/errors.json") -> str:
        status, text, _ = ask(self.port, path, **LOGIN)
        assert status == 200 and SECRET not in text
        return text


@pytest.fixture
def page(node: Node) -> Page:
    made = Page(node)
    made.wait_ready()
    made.send("people.add", f"{MARK}_NAME", f"{MARK}_PHONE")
    return made


@pytest.mark.smoke
def test_failed_calls_scripts_and_timers_show_no_data(page: Page) -> None:
    page.send(f"{MARK}_COMMAND")
    page.send("config", f"{MARK}_SUBCOMMAND")
    page.send("parse", f"{MARK}_ARGUMENT")
    page.send("people.unlock", SECRET)
    page.send("people.log_in", SECRET)
    page.send("eval", "return redis.error_reply(ARGV[1] .. ' is taken')", 0, MARK)
    page.shows('code="OTHER"')
    assert f"{MARK}_ARGUMENT" in page.details()
    assert page.details().count("takes a secret") == 2

    page.send("config", "set", "raft-script-steps", 200_000)
    page.send("eval", f"redis.call('set', '{MARK}', 1) while true do end", 0)
    page.send("people.unlock_later", f"{MARK}_TIMER", SECRET)
    page.send("fill", f"{MARK}_KEY")
    page.send("spoil", f"{MARK}_KEY")
    page.shows("Timers are failing")
    assert f"{MARK}_KEY" in page.details()
    assert f"{MARK}_TIMER" in page.details(STATE)


def test_a_release_that_cannot_take_over_shows_no_data(page: Page) -> None:
    page.deploy("Misfit")
    page.shows("does not fit the data (people)")
    page.deploy("Migrated")
    page.shows("migration has failed (people)")
    assert f"{MARK}_PHONE" in page.details()
    page.send("acl", "setuser", "clerk", "on", ">word", "+@all", "~shop:*")
    refusal = ask(page.port, "/errors.json", **login("clerk", "word"))[:2]
    assert refusal == (403, "The user clerk may not read all keys\n")


def test_a_repair_and_a_crash_show_no_data(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3)
    members = ",".join(node.addr for node in cluster.nodes)
    # Only the next leader can find the crashing call guilty, so that call must outlast the
    # election. By default it would fail after 1.8 s without a leader, and these nodes may take 4 s.
    flags = (*PATIENT, "--failover-wait", "10")
    try:
        pages = [Page(node, "-e", members, *flags) for node in cluster.nodes]
        for page in pages:
            page.wait_ready()
        pages[0].shows('"settling":false')
        pages[0].send("stamp", f"{MARK}_KEY")
        for page in pages:
            page.shows("Data were repaired")
            page.shows("Suspended: stamp")
            page.wait_ready()
        follower = next(page for page in pages if ask(page.port, "/leader")[0] != 200)
        follower.send("people.crash", f"{MARK}_NAME")
        follower.shows("Crashed or hung")
        follower.shows("Only 2 of 3 voters")
    finally:
        cluster.cleanup()
