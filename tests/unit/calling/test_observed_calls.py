"""What MONITOR, SLOWLOG and the statistics show of the calls that Python code makes."""

import re

import pytest
import redis
from pydantic import BaseModel, SecretStr

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._server.web.metrics import _handler_seconds
from pyraft_fast.client import Client
from tests.e2e.cluster import WAIT_SECONDS, free_port
from tests.unit.client.ways import second_worker


class Account(BaseModel):
    token: SecretStr


class Desk(Machine):
    count: int = 0

    @write
    def register(self, name: str, password: SecretStr, *accounts: Account) -> None:
        self.count += 1

    @read
    def knows(self, name: str, password: SecretStr | None = None) -> bool:
        return True


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("desk")
    node = Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Desk], slow_us=0)
    node.is_shared = True
    with node:
        yield node


@pytest.fixture
def admin(node):
    port = node.engine.port
    with redis.Redis("127.0.0.1", port, protocol=2, socket_timeout=WAIT_SECONDS) as admin:
        yield admin


def test_the_slow_log_has_no_secrets(node, admin):
    secret = SecretStr("hunter2")
    with Client(node.addr) as client:
        for desk in (node.sync[Desk], client[Desk]):
            desk.register("ann", secret, Account(token=secret))
            desk.knows("ann", secret)
    with admin.pipeline() as transaction:
        transaction.watch("key")
        transaction.multi()
        transaction.execute_command("DESK.REGISTER", "bob", "hunter2").execute()

    shown = b"\n".join(entry["command"] for entry in admin.slowlog_get(-1)).decode()
    assert "hunter2" not in shown
    assert re.search(r"RAFT.ONCE .* desk.register@1 ann \(redacted\) \(redacted\)", shown)
    assert "desk.knows@1 ann (redacted)" in shown
    assert "DESK.REGISTER bob (redacted)" in shown


def test_a_monitor_sees_the_calls_of_every_worker(node, admin):
    with second_worker(node) as worker, admin.monitor() as monitor:
        for caller in (worker, node):
            caller.sync[Desk].register("ann", SecretStr("hunter2"))
            caller.sync[Desk].knows("ann")
        worker.request("SET", "last", "1")
        shown = []
        while "SET last 1" not in shown:
            shown.append(monitor.next_command()["command"])
        assert worker.sync[Desk].knows("half a character: \ud800")
    calls = [command for command in shown if command.startswith("desk.")]
    assert calls == ["desk.register@1 ann (redacted)", "desk.knows@1 ann"] * 2


def test_a_retried_write_is_timed_under_its_own_name(node, admin):
    admin.config_resetstat()
    with Client(node.addr) as client:
        client.command("INCR", "visits")
        client[Desk].register("ann", SecretStr("hunter2"))
    statistics = admin.info("commandstats")
    seconds = dict(_handler_seconds(node.engine.status.info()))
    for name in ("incr", "desk.register"):
        assert statistics[f"cmdstat_{name}"]["usec_per_call"] > 0
        assert seconds[name,] > 0
    assert ("raft.once",) not in seconds
