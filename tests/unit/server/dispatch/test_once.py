"""RAFT.ONCE: a repeated write gets its original reply, and a late one is refused."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.data import once
from pyraft_fast._native import _entry
from pyraft_fast._server.upgrades.apply_stall import check_known
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._store.agreement import HandlerVersion
from tests.unit.server.fake import (
    Client,
    FakeLog,
    FakeNode,
    eventually,
    first_level_log,
    running,
    service,
)

SOON_MS = 30_000
OPEN: list[Client] = []  # the current test's connections


def client_of(node: FakeNode) -> Client:
    OPEN.append(node.client())
    return OPEN[-1]


class Writer:
    """A session of a client that speaks RESP3."""

    def __init__(self, node: FakeNode, name: str = "s") -> None:
        self.node = node
        self.name = name
        self.line = client_of(node)
        self.line.ask("HELLO 3")

    def once(self, number: int, command: str, ahead_ms: int = SOON_MS) -> str:
        until_ms = self.node.log.time_ms + ahead_ms
        return f"RAFT.ONCE {self.name} {number} {until_ms} {command}"

    def write(self, number: int, command: str, ahead_ms: int = SOON_MS) -> Any:
        return self.line.ask(self.once(number, command, ahead_ms))


@pytest.fixture(autouse=True)
def closed() -> Iterator[None]:
    yield
    while OPEN:
        OPEN.pop().close()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeNode]:
    with running(tmp_path, digests="all") as node:
        yield node


def test_a_write_that_comes_again_is_answered_as_before(node: FakeNode) -> None:
    one, other = Writer(node), Writer(node)
    commands = [
        "INCR n", "RPUSH l a b", "LPOP l", "LPOP none", "LPUSH n x", "ZADD z 1.5 a", "SPOP none 2",
        "ZINCRBY z 1 a", "LPOP l 5", "MULTI.WORD", "SPOP bag", "EVAL return{1,{2}} 0",
    ]  # fmt: skip
    assert one.line.ask("SADD bag a b c d e f") == 6
    for number, command in enumerate(commands, 1):
        before = one.write(number, command)
        data = node.in_loop(lambda: [*node.store.dump_items()])
        assert other.write(number, command) == before
        assert node.in_loop(lambda: [*node.store.dump_items()]) == data
    assert one.write(99, "GETDEL n") == "1"


def test_the_next_number_takes_the_answer_away(node: FakeNode) -> None:
    writer = Writer(node)
    assert [writer.write(number, "INCR n") for number in (1, 2, 2, 5)] == [1, 2, 2, 3]
    for number in (1, 2, 4):
        assert writer.write(number, "INCR n").startswith("-FORGOTTEN ")
    assert writer.line.ask("GET n") == "3"


def test_a_write_that_comes_late_does_not_happen(node: FakeNode) -> None:
    writer = Writer(node)
    line = writer.once(1, "INCR n")
    node.log.time_ms += SOON_MS + 1
    assert writer.line.ask(line) == (
        "-TOOLATE write 1 of session s came 1 ms too late: it did not happen, and will not"
    )
    assert writer.write(1, "INCR n") == 1
    again = writer.once(1, "INCR n")
    node.log.time_ms += SOON_MS + 1
    assert writer.line.ask(again) == 1, "an answer that is known is given at any time"
    assert "is at most" in writer.write(2, "INCR n", once.AHEAD_MS_MAX + 1)


def test_raft_clock_returns_the_time_of_the_log(node: FakeNode) -> None:
    assert client_of(node).ask("SET k v", "RAFT.CLOCK")[1] == node.log.time_ms


def test_a_command_that_is_not_a_write_is_refused_and_uses_no_number(node: FakeNode) -> None:
    writer = Writer(node)
    refused = {
        "GET k": "'get' is none", "PING": "'ping' is none", "SELECT 1": "'select' is none",
        "MULTI": "'multi' is none", "RAFT.ONCE a 1 9 INCR n": "'raft.once' is none",
        "SHUTDOWN": "'shutdown' is none", "XREAD BLOCK 0 STREAMS s $": "'xread' is none",
        "NONE x": "unknown command 'NONE', with args beginning with: 'x'",
        "INCR": "wrong number of arguments for 'incr' command",
        "INCR a b": "wrong number of arguments for 'incr' command",
    }  # fmt: skip
    for command, why in refused.items():
        assert why in writer.write(1, command), command
    assert "wrong number of arguments" in writer.line.ask("RAFT.ONCE s 1 2")
    assert writer.write(1, "INCR n") == 1


@pytest.mark.parametrize("command", ["get k", "config set x y", "incr", "own x", "raft.end 1 s"])
def test_the_log_runs_nothing_but_writes_either(node: FakeNode, command: str) -> None:
    """Other nodes must be safe from whatever one node lets into the log."""
    words = ["raft.once", "s", "1", str(node.log.time_ms + 1), *command.split()]
    node.in_loop(lambda: (node.log.append_commands(words), node.consensus().pump()))
    eventually(lambda: service(node).replica.log.applier.index == len(node.log.records))
    assert node.store.databases.enter(once.SESSIONS).data == {}
    assert not node.failures


def test_nothing_happens_before_the_log_knows_all_nodes(tmp_path: Path) -> None:
    """The entry that raises the level may have come too late."""
    log = first_level_log()
    log.append_commands(["raft.once", "s", "1", str(log.time_ms + 1), "set", "k", "v"])
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).replica.log.applier.index == len(log.records))
        assert node.data == {}


def test_raft_once_is_refused_in_a_transaction(node: FakeNode) -> None:
    writer = Writer(node)
    replies = writer.line.ask("MULTI", writer.once(1, "INCR n"), "EXEC")
    assert replies[1] == "-ERR RAFT.ONCE carries one write, and is not for transactions"
    assert replies[2].startswith("-EXECABORT")


def test_raft_once_works_in_other_databases(node: FakeNode) -> None:
    writer = Writer(node)
    writer.line.ask("SELECT 3")
    assert writer.write(1, "INCR n") == writer.write(1, "INCR n") == 1
    assert writer.line.ask("GET n", "SELECT 0", "GET n") == ["1", "OK", None]


def test_writes_of_many_sessions_share_a_pipeline(node: FakeNode) -> None:
    """One connection pipelines writes from many sessions, with reads between them."""
    writer = Writer(node)
    lines = []
    for number in range(1, 6):
        for session in range(50):
            writer.name = f"s{session}"
            lines += [writer.once(number, "INCR n"), "GET n"]
    replies = writer.line.ask(*lines)
    assert replies[::2] == [*range(1, 251)]
    assert replies[1::2] == [str(count) for count in range(1, 251)]


def test_a_repeated_blocking_pop_takes_one_element(node: FakeNode) -> None:
    """Both callers use the same number, so it is one write, whichever node they wait on."""
    one, other = Writer(node), Writer(node)
    line = one.once(1, "BLPOP queue 0")
    one.line.send(line)
    other.line.send(line)
    eventually(lambda: node.in_loop(service(node).waits.count_parked) == 2)
    entries = len(node.log.records)
    node.log.time_ms += SOON_MS + 1  # it is never late while its caller is connected
    with node.client() as client:
        assert client.ask("RPUSH queue a b") == 2
        assert one.line.reply() == other.line.reply() == ["queue", "a"]
        assert client.ask("LRANGE queue 0 -1") == ["b"]
    assert len(node.log.records) <= entries + 3, "who waits costs no entries"
    assert one.write(2, "BLPOP queue 0") == ["queue", "b"]
    assert one.write(3, "BLPOP queue 0.05") is None


def test_watches_and_clients_that_cache_are_told_of_the_keys(node: FakeNode) -> None:
    writer, cache = Writer(node), client_of(node)
    assert cache.ask("HELLO 3", "CLIENT TRACKING ON", "GET n", "GET other")[2:] == [None, None]
    assert writer.line.ask("WATCH n", "MULTI", "PING")[0] == "OK"
    assert Writer(node, "t").write(1, "INCR n") == 1
    assert cache.reply() == ["invalidate", ["n"]]
    assert writer.line.ask("EXEC") is None


def test_sessions_expire(node: FakeNode) -> None:
    writer, log = Writer(node), node.log
    sessions = node.store.databases.enter(once.SESSIONS)
    answers = node.store.databases.enter(once.ANSWERS)
    late = writer.once(7, "INCR n")
    assert writer.line.ask(late) == 1
    log.time_ms += SOON_MS + once.KNOWN_MS
    assert writer.line.ask(late) == 1, "an hour behind its time it is known"
    log.time_ms += 2 * once.MINUTE_MS
    assert writer.line.ask("SET k v") == "OK"
    assert sessions.data == answers.data == dict(sessions.deadlines) == {}
    assert writer.line.ask(late).startswith("-FORGOTTEN ")
    line = writer.once(8, "INCR n")
    assert writer.line.ask(line) == 2
    assert writer.line.ask(f"RAFT.END {log.time_ms + SOON_MS} s none") == "OK"
    assert answers.data == {}
    assert writer.line.ask(line).startswith("-FORGOTTEN "), "a copy may still be on its way"
    log.time_ms += SOON_MS + 1
    assert writer.line.ask("SET k v") == "OK"
    assert sessions.data == {}
    assert writer.line.ask(line).startswith("-TOOLATE ")


def test_sessions_and_their_stored_replies_are_bounded(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(once, "SESSIONS_MAX", 3)
    writers = [Writer(node, name) for name in "abcd"]
    assert [writer.write(1, "INCR n") for writer in writers[:3]] == [1, 2, 3]
    assert writers[3].write(1, "INCR n").startswith("-TRYAGAIN there are 3 sessions of clients")
    assert writers[0].write(2, "INCR n") == 4
    monkeypatch.setattr(once, "ANSWER_BYTES_MAX", 5000)
    monkeypatch.setattr(once, "ANSWERS_BYTES_MAX", 6000)
    monkeypatch.setattr(once, "CHECK_BYTES", 0)
    for writer, size in zip(writers, (4000, 4001, 6000), strict=False):
        assert writer.line.ask(f"SET {writer.name} {'x' * size}") == "OK"
        assert len(writer.write(5, f"GETDEL {writer.name}")) == size
    assert writers[0].write(5, "GETDEL a").startswith("-FORGOTTEN "), "it had to go"
    assert len(writers[1].write(5, "GETDEL b")) == 4001
    assert writers[2].write(5, "GETDEL c").startswith("-FORGOTTEN "), "too long to be kept"


def test_all_nodes_get_the_same_sessions_from_log_and_snapshot(tmp_path: Path) -> None:
    """The replies may differ, since handlers can return whatever they like."""
    log, answers = FakeLog(), iter(range(1000))

    def start(folder: str) -> Any:
        return running(tmp_path / folder, log, digests="all")

    def do_own(node: Any, words: Any) -> str:
        node.data["own"] = words[1]
        return f"answer {next(answers)}"

    def state(node: FakeNode) -> Any:
        items = [item for item in node.store.dump_items() if "answer" not in str(item[2])]
        return [items, node.store.now_ms, service(node).replica.checks.monitor.running_digest.all]

    with start("a") as node:
        node.worker.handler["own"] = [do_own, "we", 1, 1]
        writer = Writer(node)
        for number, command in enumerate(["INCR n", "OWN x", "SPOP none", "OWN y"], 1):
            first = writer.write(number, command)
            assert writer.write(number, command) == first
        path = node.engine.requests.checkpoint(None).get()
        index = log.snapshots[-1][1]
        line = writer.once(4, "OWN y")
        wanted = node.in_loop(lambda: state(node))
    log.role = log.role._replace(role="follower", leader_nid="2")
    for name, snapshot in (("b", (path, index)), ("c", ("", 0))):
        log.snapshot_path, log.snapshot_index = snapshot
        other = FakeNode(tmp_path / name, log, digests="all")
        other.worker.handler["own"] = [do_own, "we", 1, 1]
        other.engine.start()
        try:
            eventually(lambda n=other: service(n).replica.log.applier.index == len(log.records))
            assert other.in_loop(lambda n=other: state(n)) == wanted
            if name == "b":
                assert Writer(other).line.ask(line) == first
                log.records.pop()
        finally:
            other.engine.stop()


def test_a_write_inside_may_be_one_that_only_others_can_run() -> None:
    batch = _entry.Batch()
    batch.add(["RAFT.ONCE", "s", "1", "9", "Price", "tea"], -3)
    record = _entry.seal(_entry.KIND_COMMANDS, 5, 1, 1, 0, 0, 0, 1, batch.take())
    check_known(5, record, {"sell": HandlerVersion(1, 0, False)})
    with pytest.raises(CannotApply, match="handler 'price'"):
        check_known(5, record, {"price": HandlerVersion(1, 0, False)})
