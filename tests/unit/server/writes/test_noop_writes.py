"""Writes that change nothing bypass the log, and get the same reply as they would through it."""

import functools
import random
import socket
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.noop import idle
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.bounds import bounds
from pyraft_fast.errors import RaftException
from tests.support.samples import sample
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service, time_out_after

NO_LEADER = RoleStatus("follower", 2, "", "", False)
# Commands that change nothing once the ones before them have run, and their answers.
IDLE = {
    "SADD s a b": 0, "SREM s z y": 0, "SREM none a": 0, "SPOP none": None, "LPOP none": None,
    "RPOP none": None, "ZREM z nobody": 0, "ZREM none a": 0, "ZPOPMIN none": [],
    "ZPOPMAX none": [], "HSETNX h f 2": 0, "HDEL h none": 0, "HDEL none f": 0, "SETNX k 2": 0,
    "GETDEL none": None, "DEL none nor this": 0, "UNLINK none": 0,
    "SET k 2 NX": None, "SET k 2 px 100000 nx": None, "SET none 1 XX": None,
    "ZADD z 1 m": 0, "ZADD z GT CH 0 m": 0, "ZADD none XX INCR 1 m": None, "EXPIRE none 5": 0,
    "EXPIRE k 5 XX": 0, "PERSIST k": 0, "GETEX k": "1", "MSETNX none 1 k 2": 0, "LPOP none 2": [],
    "RPOPLPUSH none l": None, "LMPOP 1 none LEFT": [], "ZREMRANGEBYSCORE z 5 9": 0,
    "ZREMRANGEBYLEX z [x [y": 0, "GETEX k PERSIST": "1", "HGETEX h FIELDS 2 f g": ["1", None],
    "HGETEX h PERSIST FIELDS 1 f": ["1"], "HPERSIST h FIELDS 2 f g": [-1, -2],
    "HEXPIRE h 5 XX FIELDS 2 f g": [0, -2], "HGETDEL h FIELDS 1 g": [None],
    "HSETEX h FNX FIELDS 1 f 2": 0, "HSETEX h EX 5 FXX FIELDS 1 g 2": 0,
}  # fmt: skip
# The deadline is far off, since a leader adds an entry of its own when a key is due.
MADE = ("SADD s a b c", "RPUSH l 1", "ZADD z 1 m", "HSET h f 1", "SET k 1", "SET due 1 EX 600")
BUSY = {
    "SADD s a z": 1, "SREM s a": 1, "SPOP one": "m", "LPOP l": "1", "ZREM z m": 1,
    "HSETNX h g 1": 1, "HDEL h f": 1, "SETNX none 1": 1, "GETDEL k": "1", "DEL none s": 1,
    "SET none 1 NX PX 100000": "OK", "ZADD z 2 m": 0, "ZADD z 1 m 1 n": 1, "EXPIRE k 500": 1,
    "PERSIST due": 1, "RPOPLPUSH l none": "1", "ZREMRANGEBYSCORE z 1 1": 1,
}  # fmt: skip


def rows(node: FakeNode) -> dict[str, Any]:
    return service(node).front.dispatch_table.known


def look_again(node: FakeNode) -> None:
    """Make the node check for idle writes again, however rarely that has paid off."""
    for row in rows(node).values():
        row.noop_rest, row.noop_score = 0, 48


@pytest.mark.parametrize("level", ["linearizable", "lease", "local"])
def test_a_no_op_write_is_answered_after_a_read_round(tmp_path: Path, level: str) -> None:
    log = FakeLog()
    with running(tmp_path, log, reads=level) as node, node.client() as client:
        client.ask(*MADE[:-1], *IDLE)  # so that their rows are known, and nothing is due
        for command, answer in IDLE.items():
            entries, rounds = len(log.records), len(log.reads)
            look_again(node)
            assert client.ask(command) == answer, command
            assert len(log.records) == entries, command
            assert len(log.reads) == rounds + 1, command
            assert not log.by_lease[-1]
        look_again(node)
        found = node.engine.calls.submit(["SADD", "s", "a"]).get(10)
        assert (found, len(log.records)) == (0, entries)


@pytest.mark.parametrize("database", [0, 3])
def test_a_held_lock_skips_the_log_amid_other_sets(tmp_path: Path, database: int) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask(f"SELECT {database}", "SET lock me NX")
        lines = ("SET a NX", "SET b 1 EX 100", "SET lock you NX GET EX 100")
        for _ in range(100):
            entries, rounds = len(log.records), len(log.reads)
            assert [client.ask(line) for line in lines] == ["OK", "OK", "me"]
        assert (len(log.records), len(log.reads)) == (entries + 2, rounds + 1)
        assert client.ask("SET lock you NX EX 0") == "-ERR invalid expire time in 'set' command"
        assert client.ask("DEL lock", "SET lock you NX") == [1, "OK"]


@pytest.mark.parametrize("is_taken_for_idle", [False, True])
@pytest.mark.parametrize("command", BUSY)
def test_a_write_that_changes_data_goes_through_the_log(
    tmp_path: Path, command: str, is_taken_for_idle: bool
) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask(*IDLE)
        client.ask(*MADE, "SADD one m")
        if is_taken_for_idle:
            look_again(node)
        entries = len(log.records)
        assert client.ask(command) == BUSY[command]
        assert len(log.records) == entries + 1


@pytest.mark.parametrize(
    "command", ["SADD k a", "SREM k a", "HSETNX k f 1", "ZREM k m", "HDEL k f"]
)
def test_a_no_op_of_the_wrong_type_gets_the_same_error_as_through_the_log(
    tmp_path: Path, command: str
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET k 1", *IDLE)
        assert client.ask(command).startswith("-WRONGTYPE")
        look_again(node)
        assert client.ask(command).startswith("-WRONGTYPE")


@pytest.mark.parametrize("word", ["\ud800", object(), (1, 2), 1 << 80])
def test_words_that_the_log_refuses_are_refused(tmp_path: Path, word: object) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SADD s a", "SREM s z", "DEL none")
        for words in (["SADD", "s", word], ["SREM", "s", word], ["DEL", word]):
            look_again(node)
            with pytest.raises(RaftException):
                node.engine.calls.submit(words).get(10)
        assert list(node.data["s"]) == ["a"]


def test_a_suspected_no_op_still_happens_after_its_client_disconnects(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client, node.client() as other:
        client.ask("SADD s a")
        look_again(node)
        log.answer_reads = False
        client.send("SADD s b")
        eventually(lambda: log.reads)
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()  # a reset, not a clean close
        log.answer_reads = True
        eventually(lambda: other.ask("SCARD s") == 2)


def test_a_stopping_node_answers_its_suspected_no_ops(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SADD s a")
        time_out_after(monkeypatch, 0.2)
        look_again(node)
        log.answer_reads = False
        client.send("SADD s b", "GET k", "SADD s c")
        eventually(lambda: log.reads)
        node.engine.stop()
        assert [client.reply().split()[0] for _ in range(3)] == ["-LOADING"] * 3
        assert client.ended()


def test_a_wrapper_is_not_passed_by(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        inner = node.worker.get_handler("sadd")[0]
        seen: list[Any] = []

        @functools.wraps(inner)
        def do_sadd(node: Any, words: Sequence[Any]) -> Any:
            seen.append(words[2])
            return inner(node, words)

        node.worker.handler["sadd"] = [do_sadd, "we", 2, 0]
        assert client.ask("SADD s a") == 1
        look_again(node)
        assert client.ask("SADD s a") == 0
        assert seen == ["a", "a"]


def test_empty_values_left_by_a_handler_are_removed_as_through_the_log(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SADD s a", "HSET h f 1", "ZADD z 1 m", "SET k 1", *IDLE)
        node.in_loop(lambda: node.data["s"].clear())
        node.in_loop(lambda: node.data["h"].clear())
        node.in_loop(lambda: node.data.update(k=None))
        look_again(node)
        assert client.ask("SREM s a", "HDEL h f", "DEL k") == [0, 0, 1]
        assert not {"s", "h", "k"} & set(node.data)


def test_the_no_op_check_does_not_see_expired_keys(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1 PX 500", "SADD s a", "PEXPIRE s 500")
        assert client.ask("SETNX k 2", "GETDEL none", "SADD s a") == [0, None, 0]
        log.time_ms += 1000
        look_again(node)
        assert client.ask("GETDEL k") is None
        assert client.ask("SADD s a") == 1
        assert client.ask("SETNX k 3") == 1
        assert client.ask("GET k") == "3"


@pytest.mark.parametrize("ending", ["PEXPIRE h 400", "HPEXPIRE h 400 FIELDS 1 f"])
def test_a_no_op_does_not_rest_on_a_deadline_that_is_about_to_pass(
    tmp_path: Path, ending: str
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("HSETNX h f 1", "HSETNX lasting f 1", ending)
        reader = service(node).front.reader
        command = rows(node)["HSETNX"]

        def answer(key: str) -> object:
            return node.in_loop(lambda: reader.sample_noop(command, ["HSETNX", key, "f", "2"]))

        assert (answer("h"), answer("lasting")) == (NotImplemented, 0)


def test_a_suspected_no_op_becomes_a_write_if_the_round_finds_other_data(tmp_path: Path) -> None:
    """Another node's write commits between the idle check and the end of the round."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1", "SETNX k 0", "LPOP l")
        look_again(node)
        log.answer_reads = False
        client.send("GET k", "SETNX k 2", "GET k", "SETNX k 3", "LPOP l", "GET k")
        eventually(lambda: log.reads)
        log.append_commands(["DEL", "k"])
        entries = len(log.records)
        log.answer_reads = True
        node.in_loop(service(node).replica.paths.read_queue.ask_again)
        assert [client.reply() for _ in range(6)] == [None, 1, "2", 0, None, "2"]
        assert len(log.records) == entries + 1
        assert log.records[-1].count(b"SETNX") == 2, "what was behind it went along"
        assert log.records[-1].count(b"LPOP") == 1


def test_the_no_op_check_sees_earlier_writes_of_its_connection(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SADD s a b", "SETNX k 1")
        look_again(node)
        log.commit = False
        client.send("SREM s a", "DEL k")
        eventually(lambda: log.kept)
        client.send("SADD s a", "SADD s a", "SETNX k 2", "SADD s b", "GET k")
        eventually(lambda: log.reads)
        node.in_loop(lambda: (log.commit_kept(), node.consensus().pump()))
        assert [client.reply() for _ in range(7)] == [1, 1, 1, 0, 1, 0, "2"]


def test_without_a_leader_it_is_refused_for_certain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_after(monkeypatch, 0.2)
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SETNX k 1")
        look_again(node)
        node.in_loop(lambda: node.consensus().events.role(NO_LEADER))
        refused = client.ask("SETNX k 2")
        assert refused.startswith("-CLUSTERDOWN no majority")
        assert refused.endswith("not executed")
        assert node.data == {"k": "1"}


def test_a_command_is_tried_as_a_no_op_after_a_run_of_no_ops(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:

        def entries(command: str, count: int) -> int:
            before = len(log.records)
            for _ in range(count):
                client.ask(command)
            return len(log.records) - before

        assert [client.ask(f"SADD s {n}") for n in range(100)] == [1] * 100
        assert not log.reads
        assert 30 < entries("SADD s 1", 100) <= 16 + 4 * 16
        assert entries("SADD s 1", 100) == 0, "earned"
        for _ in range(2):
            assert entries("SADD s new", 1) == 1
            client.ask("SREM s new")
            assert entries("SADD s 1", 30) == 0, "one now and then costs little"
        for number in range(3):
            client.ask(f"SADD s again{number}")
        assert entries("SADD s 1", 30) == 30, "several in a row cost it"


def test_a_failing_no_op_check_is_reported_and_the_log_decides(tmp_path: Path) -> None:
    def look(node: Any, words: Sequence[Any]) -> Any:
        raise KeyError("no such thing")

    @idle(look)
    def do_take(node: Any, words: Sequence[Any]) -> int:
        return 7

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["take"] = [do_take, "we", 1, 1]
        assert client.ask("TAKE it") == 7
        info = node.in_loop(lambda: service(node).replica.agreement.dispatch_table.failures)
        assert info == {"take": 1}


def expected(data: dict[str, Any], words: list[str]) -> Any:
    """A model of Redis' replies to these few commands."""
    name, key = words[0], words[1]
    if name == "SETNX":
        if key in data:
            return 0
        data[key] = words[2]
        return 1
    if name == "DEL":
        return 0 if data.pop(key, None) is None else 1
    if name == "GET":
        return data.get(key)
    if name == "SADD":
        members = data.setdefault(key, set())
        if words[2] in members:
            return 0
        members.add(words[2])
        return 1
    if name == "SREM":
        if words[2] not in data.get(key, ()):
            return 0
        data[key].discard(words[2])
        if not data[key]:
            del data[key]
        return 1
    if name == "SCARD":
        return len(data.get(key, ()))
    if name == "RPUSH":
        data.setdefault(key, []).append(words[2])
        return len(data[key])
    assert name == "LPOP"
    if key not in data:
        return None
    value = data[key].pop(0)
    if not data[key]:
        del data[key]
    return value


def drawn(rng: random.Random) -> list[str]:
    n = str(rng.randrange(3))
    return rng.choice(
        [
            ["SETNX", "k" + n, n], ["SETNX", "k" + n, n], ["DEL", "k" + n], ["GET", "k" + n],
            ["SADD", "s", n], ["SADD", "s", n], ["SREM", "s", n], ["SCARD", "s"],
            ["RPUSH", "l" + n, n], ["LPOP", "l" + n], ["LPOP", "l" + n],
        ]
    )  # fmt: skip


@pytest.mark.parametrize("level", ["linearizable", "local"])
@pytest.mark.parametrize("batch_max", [1, 3, 1000])
@pytest.mark.parametrize("seed", sample(1, range(4)))
def test_pipelines_are_answered_as_one_by_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int, batch_max: int, level: str
) -> None:
    """The oracle is `expected`, which runs the commands one by one on a plain dict. The fake log
    meanwhile delays and repeats batches."""
    monkeypatch.setattr(bounds, "batch_commands_max", batch_max)
    rng = random.Random(f"idle {seed} {batch_max} {level}")
    log = FakeLog()
    log.fault = lambda start, batch: rng.choice(["", "", "late", "twice", "late"])
    data: dict[str, Any] = {}
    with running(tmp_path, log, reads=level) as node, node.client() as client:
        for _ in range(120):
            commands = [drawn(rng) for _ in range(rng.choice([1, 2, 5, 12]))]
            for row in rows(node).values():
                row.noop_rest = min(row.noop_rest, rng.randrange(2))
                row.noop_score = max(row.noop_score, rng.choice([0, 40]))
            lines = [" ".join(words) for words in commands]
            cut = rng.randrange(len(lines) + 1)
            client.send(*lines[:cut])
            client.send(*lines[cut:])
            answers = [client.reply() for _ in commands]
            assert answers == [expected(data, words) for words in commands], lines
        kept = {key: set(value) if key == "s" else value for key, value in node.data.items()}
        assert {key: list(v) if key[0] == "l" else v for key, v in kept.items()} == data
        assert len(log.reads) > 20


def test_a_users_handler_may_say_when_it_has_nothing_to_do(tmp_path: Path) -> None:

    def nothing_to_take(node: Any, words: Sequence[Any]) -> Any:
        return NotImplemented if node.data.get(words[1]) else None

    @idle(nothing_to_take)
    def do_take(node: Any, words: Sequence[Any]) -> Any:
        queue = node.data.get(words[1])
        return queue.pop(0) if queue else None

    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        node.worker.handler["take"] = [do_take, "we", 1, 1]
        assert client.ask("RPUSH q a b", "TAKE q", "TAKE q", "TAKE q") == [2, "a", "b", None]
        assert client.ask("TAKE q") is None  # the agreement on it has cleared its row
        look_again(node)
        entries = len(log.records)
        assert client.ask("TAKE q") is None
        assert len(log.records) == entries
        assert client.ask("RPUSH q c", "TAKE q") == [1, "c"]


@pytest.mark.parametrize("database", [0, 1])
@pytest.mark.parametrize(
    ("made", "command"),
    [
        (["SADD k a", "PEXPIRE k 400"], "SADD k a"),
        (["ZADD k 1 a", "PEXPIRE k 400"], "ZADD k 1 a"),
        (["HSET k f 1", "HPEXPIRE k 400 FIELDS 1 f"], "HSETNX k f 1"),
        (["SET k 1 PX 600000"], "PEXPIRE k 599600 GT"),
    ],
)
def test_a_write_that_rests_on_a_near_deadline_is_logged(tmp_path, database, made, command) -> None:
    """The time of reads trails the log's, by which the member may be gone already."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask(f"SELECT {database}", command, "DEL k", *made)
        table = service(node).front.dispatch_table
        row = table.find(command.split()[0], table.select(str(database)))
        for known in (row, *table.known_at(row.target).values()):
            known.noop_score = 48
        entries = len(log.records)
        client.ask(command)
        assert any(command.split()[0].encode() in bytes(one) for one in log.records[entries:])


def test_a_no_op_is_timed_under_its_own_name(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        for command in ("CONFIG SET slowlog-log-slower-than 0", "SADD s a", "SLOWLOG RESET"):
            client.ask(command)
        look_again(node)
        entries = len(log.records)
        assert (client.ask("SADD s a"), len(log.records)) == (0, entries)
        assert ["SADD", "s", "a"] in [entry[3] for entry in client.ask("SLOWLOG GET")]
