"""MULTI and EXEC: replies match Redis, and a transaction is one atomic log entry."""

import random
import select
import threading
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.limits import BATCH_COMMANDS_MAX
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.features import transactions
from pyraft_fast._server.writes import propose
from tests.support.peers import REDIS_7, REDIS_8, require_version
from tests.unit.commands.conftest import redis_client
from tests.unit.server.fake import Client, FakeLog, FakeNode, eventually, running, service

__all__ = ["redis_client"]

ABORTED = "-EXECABORT Transaction discarded because of previous errors."
LINES = [
    "MULTI", "MULTI", "MULTI", "multi", "MULTI x", "EXEC", "EXEC", "EXEC", "exec", "EXEC x",
    "DISCARD", "SET k 1", "SET l v", "GET k", "GET l", "INCR k", "INCR l", "LPUSH list a",
    "LRANGE list 0 -1", "LPUSH k x", "NOSUCH a", "GET", "PING", "ECHO hello", "DEL k list",
    "SET k 1 PX 0", "SADD s a b", "SCARD s", "SPOP none", "MGET k l", "UNWATCH", "RESET",
]  # fmt: skip


@pytest.mark.parametrize("seed", range(4))
def test_transactions_answer_as_redis_does(tmp_path: Path, redis_client: Any, seed: int) -> None:
    require_version(redis_client, *REDIS_7, *REDIS_8, because="Valkey rewords errors")
    rng = random.Random(seed)
    redis_client.flushall()
    port = redis_client.connection_pool.connection_kwargs["port"]
    with running(tmp_path) as node, node.client() as ours, Client(port) as theirs:
        for _ in range(150):
            lines = rng.choices(LINES, k=rng.randrange(1, 12))
            theirs.send(*lines)
            wanted = [theirs.reply() for _ in lines]
            if rng.random() < 0.5:
                ours.send(*lines)
                assert [ours.reply() for _ in lines] == wanted, lines
            else:
                assert [ours.ask(line) for line in lines] == wanted, lines


def test_a_transaction_is_one_entry_and_nothing_comes_between(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        entries = len(log.records)
        told = client.ask("MULTI", "INCR k", "GET k", "SET l a", "INCR l", "GET l", "EXEC", "GET k")
        assert told[:6] == ["OK", *["QUEUED"] * 5]
        assert told[6] == [2, "2", "OK", "-ERR value is not an integer or out of range", "a"]
        assert told[7] == "2"
        assert len(log.records) == entries + 1


def test_a_transaction_that_came_in_one_piece_is_answered_in_one(tmp_path: Path) -> None:
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        client.send("MULTI", "INCR k", "EXEC")
        eventually(lambda: log.kept)
        node.in_loop(lambda: None)  # the turn that took the commands is over
        assert not select.select([client.socket], [], [], 0)[0]
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert [client.reply() for _ in range(3)] == ["OK", "QUEUED", [1]]


@pytest.mark.parametrize(
    ("queued", "end", "answer"),
    [("INCR k", "EXEC", [1]), ("GET k", "EXEC", [None]), ("INCR k", "DISCARD", "OK")],
)
def test_a_blocking_command_does_not_hold_back_the_transaction_before_it(
    tmp_path: Path, queued: str, end: str, answer: object
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.send("MULTI", queued, end, "BLPOP empty 0")
        assert [client.reply() for _ in range(3)] == ["OK", "QUEUED", answer]


def test_a_tracking_client_has_its_queued_reads_checked_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transactions, "TRANSACTION_STEPS_MAX", 10)
    with running(tmp_path) as node, node.client() as client:
        client.ask("SADD s a b c d e f g h i j", "CLIENT TRACKING ON")
        answers = client.ask("MULTI", "XINFO NOSUCH s", "EXEC")
        assert "unknown subcommand" in answers[1] and answers[2] == ABORTED
        assert "too long" in client.ask("MULTI", "SUNION s s", "SUNION s s", "EXEC")[3]


def send_in_one_turn(node: FakeNode, client: Client, *lines: str) -> None:
    node.in_loop(lambda: client.send(*lines))


def test_pipelined_transactions_share_an_entry_and_keep_their_order(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 0")
        entries = len(log.records)
        lines = ["GET k", "MULTI", "INCR k", "GET k", "EXEC", "MULTI", "GET k", "EXEC", "INCR k"]
        send_in_one_turn(node, client, *lines * 10)
        for k in range(0, 20, 2):
            assert [client.reply() for _ in lines] == [
                str(k), "OK", "QUEUED", "QUEUED", [k + 1, str(k + 1)],
                "OK", "QUEUED", [str(k + 1)], k + 2,
            ]  # fmt: skip
        assert len(log.records) == entries + 1


def test_pipelined_transactions_that_only_read_share_a_round(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        rounds = len(log.reads)
        send_in_one_turn(node, client, *["MULTI", "GET k", "GET l", "EXEC"] * 10)
        assert [client.reply() for _ in range(40)][3::4] == [["1", None]] * 10
        assert len(log.reads) == rounds + 1


def test_each_pipelined_transaction_gets_its_own_error(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        log.commit = False
        send_in_one_turn(node, client, *["MULTI", "INCR k", "GET k", "EXEC", "PING"] * 2)
        eventually(lambda: log.kept)
        node.in_loop(lambda: node.consensus().events.ended("killed"))
        told = [client.reply().split()[0] for _ in range(10)]
        assert told == ["OK", "QUEUED", "QUEUED", "-UNCERTAIN", "PONG"] * 2


def test_a_transaction_that_selects_holds_back_later_commands(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET k 0")
        lines = ["SET k a", "MULTI", "SELECT 1", "SET k b", "EXEC", "GET k", "SELECT 0", "GET k"]
        send_in_one_turn(node, client, *lines)
        assert [client.reply() for _ in lines][4:] == [["OK", "OK"], "b", "OK", "a"]


@pytest.mark.parametrize(("command", "in_flight"), [("GETDEL big", 1), ("GET big", 3)])
def test_transactions_with_large_replies_do_not_all_go_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, in_flight: int
) -> None:
    monkeypatch.setattr(bounds, "due_bytes_max", 1500)
    monkeypatch.setattr(bounds, "batch_reads_max", 3)
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET big " + "x" * 1000)
        (connection,) = service(node).front.clients.values()
        log.commit = False
        send_in_one_turn(node, client, *["MULTI", command, "INCR k", "EXEC"] * 5)
        eventually(lambda: log.kept)
        assert connection.waiting == in_flight
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert [reply[1] for reply in [client.reply() for _ in range(20)][3::4]] == [1, 2, 3, 4, 5]


def test_transactions_of_many_clients_do_not_mix(tmp_path: Path) -> None:
    pairs: list[list[Any]] = []

    def work(port: int) -> None:
        with Client(port) as client:
            for _ in range(100):
                pairs.append(client.ask("MULTI", "INCR a", "GET b", "INCR b", "EXEC")[4])

    with running(tmp_path) as node:
        threads = [threading.Thread(target=work, args=(node.engine.port,)) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert sorted(first for first, _, _ in pairs) == list(range(1, 401))
    assert all(first == last == int(between or 0) + 1 for first, between, last in pairs)


def test_a_transaction_of_reads_adds_no_entry_and_uses_the_level_of_its_connection(
    tmp_path: Path,
) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1", "CLIENT CONSISTENCY local")
        entries, rounds = len(log.records), len(log.reads)
        assert client.ask("MULTI", "GET k", "PING", "LLEN k", "EXEC")[4] == [
            "1",
            "PONG",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ]
        assert (len(log.records), len(log.reads)) == (entries, rounds)
        client.ask("CLIENT CONSISTENCY default")
        assert client.ask("MULTI", "GET k", "EXEC")[2] == ["1"]
        assert (len(log.records), len(log.reads)) == (entries, rounds + 1)


def test_a_transaction_without_a_leader_fails_as_a_whole_with_one_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "ANSWER_SECONDS", 0.2)
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        node.in_loop(
            lambda: node.consensus().events.role(RoleStatus("candidate", 2, "", "", False))
        )
        told = client.ask("MULTI", "GET k", "SET k 2", "EXEC", "PING")
        assert told[3].startswith("-CLUSTERDOWN ")
        assert told[4] == "PONG"
        node.in_loop(lambda: node.consensus().events.role(log.role))
        assert client.ask("GET k") == "1"


def test_a_transaction_with_an_unknown_outcome_is_uncertain(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        log.commit = False
        client.send("MULTI", "GET k", "SET k 2", "EXEC")
        assert [client.reply() for _ in range(3)] == ["OK", "QUEUED", "QUEUED"]
        eventually(lambda: log.kept)
        node.in_loop(lambda: node.consensus().events.ended("killed"))
        assert client.reply().startswith("-UNCERTAIN ")


@pytest.mark.parametrize("count", [BATCH_COMMANDS_MAX - 2, BATCH_COMMANDS_MAX + 1])
def test_a_long_transaction_is_one_entry(tmp_path: Path, count: int) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SELECT 1", "SET k 0")
        entries = len(log.records)
        client.send("MULTI", "GET k", *["INCR k"] * count, "EXEC", "GET k")
        told = [client.reply() for _ in range(count + 4)]
        assert told[-2:] == [["0", *range(1, count + 1)], str(count)]
        assert len(log.records) == entries + 1


def test_a_transaction_that_takes_too_much_memory_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounds, "transaction_memory_bytes_max", 2000)
    with running(tmp_path) as node, node.client() as client:
        client.send("MULTI", *["INCR k"] * 20, "EXEC", "GET k")
        told = [client.reply() for _ in range(23)]
        assert told[-3].endswith("split it into several")
        assert told[-2:] == [ABORTED, None]


def test_a_transaction_waits_for_room(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        proposer = service(node).replica.paths.proposer
        client.ask("SET k 1", "MULTI", "INCR k")
        proposer.flow.unsent_max, unsent_max = (
            -1,
            proposer.flow.unsent_max,
        )  # an empty queue is still too long
        node.in_loop(lambda: setattr(proposer.flow, "is_full", True))
        client.send("EXEC")
        eventually(lambda: service(node).front.held)

        def relieve() -> None:
            proposer.flow.is_full, proposer.flow.unsent_max = False, unsent_max
            service(node).front.resume()

        node.in_loop(relieve)
        assert client.reply() == [2]


def test_a_large_transaction_gets_an_entry_of_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounds, "batch_commands_max", 1 << 20)
    monkeypatch.setattr(bounds, "pipeline_commands_max", 1 << 20)
    log = FakeLog()
    many = 12_000
    with running(tmp_path, log) as node, node.client() as one, node.client() as two:
        one.ask("SET k 0")
        log.commit = False
        for client in (one, two):
            client.send("MULTI", *["INCR k"] * many)
            assert {client.reply() for _ in range(many + 1)} == {"OK", "QUEUED"}
        node.in_loop(lambda: [client.send("EXEC") for client in (one, two)])
        eventually(lambda: sum(count for _, _, count, _ in log.kept) == 2 * many)
        assert [count for _, _, count, _ in log.kept] == [many, many]
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        told = [client.reply() for client in (one, two)]
        assert sorted(answers[-1] for answers in told) == [many, 2 * many], told


def test_a_client_that_leaves_behind_its_exec_disturbs_nobody(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as other:
        other.ask("SET k 1")
        log.commit = False
        with node.client() as client:
            client.send("MULTI", "GET k", "INCR k", "EXEC")
            eventually(lambda: log.kept)
        eventually(lambda: len(service(node).front.clients) == 1)
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert other.ask("GET k") == "2"


def test_long_pipelines_keep_their_order_at_every_level(tmp_path: Path) -> None:
    """The pipeline is too long to parse in one go, and its transactions are answered at once."""
    with running(tmp_path, reads="local") as node, node.client() as client:
        client.ask("SET k 0")
        rounds = 1200
        lines = [
            line
            for number in range(rounds)
            for line in ("MULTI", "GET k", "EXEC", "CLIENT GETNAME", f"ECHO {number}")
        ]
        sender = threading.Thread(target=client.send, args=lines)
        sender.start()
        told = [client.reply() for _ in lines]
        sender.join()
        wanted = [["OK", "QUEUED", ["0"], None, str(number)] for number in range(rounds)]
        assert told == [reply for each in wanted for reply in each]


def test_an_answer_is_what_was_returned_and_not_what_became_of_it(tmp_path: Path) -> None:
    def do_put(node: Any, words: Any) -> Any:
        node.data.setdefault(words[1], []).append(words[2])
        return node.data[words[1]]

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["put"] = [do_put, "we", 2, 2]
        node.worker.handler["show"] = [lambda node, words: node.data[words[1]], "r", 1, 1]
        told = client.ask(
            "MULTI", "PUT j a", "SHOW j", "PUT j b", "EXEC", "MULTI", "SHOW j", "EXEC"
        )
        assert (told[4], told[7]) == ([["a"], ["a"], ["a", "b"]], [["a", "b"]])


def test_answers_that_are_too_long_together_fail_for_themselves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounds, "reply_bytes_max", 100)
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET k " + "x" * 80)
        told = client.ask("MULTI", "GET k", "GET k", "SET l 1", "EXEC")[4]
        assert told[0] == "x" * 80
        assert told[1].startswith("-ERR the answers of a transaction have at most 100 bytes")
        assert client.ask("GET l") == "1"


def test_a_silent_connection_gets_no_answer_to_exec(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.send("CLIENT REPLY OFF", "MULTI", "SET k 1", "EXEC", "MULTI", "GET k", "EXEC")
        assert client.ask("CLIENT REPLY ON", "GET k") == ["OK", "1"]


def test_a_client_that_leaves_before_exec_leaves_nothing(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        with node.client() as client:
            client.ask("MULTI", "SET k 1")
            (connection,) = service(node).front.clients.values()
        eventually(lambda: not service(node).front.clients)
        assert connection.transaction is None


def test_a_node_that_stops_refuses_more_than_a_batch_has_space_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Commands that move up the queue when others are refused must not be sent."""
    monkeypatch.setattr(bounds, "batch_commands_max", 10)
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k 1")
        log.answer_reads = False
        client.send("GET k", "CLIENT GETNAME", *["INCR k"] * 100)
        eventually(lambda: len(log.reads) > 0 and not service(node).replica.paths.read_queue.idle)
        # The read must time out before the stop does. By default they are only 0.25 s apart.
        stopping = threading.Thread(target=node.engine.stop, args=[30])
        stopping.start()
        told = [client.reply() for _ in range(102)]
        stopping.join(20)
        assert not stopping.is_alive()
        assert told[0].startswith("-LOADING") and told[1] is None
        assert {reply.split()[0] for reply in told[2:]} == {"-LOADING"}


@pytest.mark.parametrize("write_at", [0, 20])
def test_pipelined_transactions_that_only_read_obey_back_pressure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, write_at: int
) -> None:
    """Reads in a batch are answered at once, so each command of a transaction counts as one."""
    monkeypatch.setattr(bounds, "output_bytes_pause", 10_000)
    monkeypatch.setattr(bounds, "output_bytes_max", 300_000)
    value = "x" * 1000
    parts = [["MULTI", *["GET big"] * 40, "EXEC"]] * 20
    parts.insert(write_at, ["SET a 1"])
    lines = [line for part in parts for line in part]
    with running(tmp_path) as node, node.client() as client:
        client.ask(f"SET big {value}")
        node.in_loop(lambda: client.send(*lines))
        assert [client.reply() for _ in lines].count([value] * 40) == 20


@pytest.mark.parametrize("line", ["RPOP l 0 0", "LPOP none 1 1", "GET l l"])
def test_surplus_words_fail_when_they_do_in_redis(tmp_path: Path, redis_client: Any, line) -> None:
    lines = ["DEL l", "MULTI", "RPUSH l a", line, "EXEC", "LLEN l"]
    port = redis_client.connection_pool.connection_kwargs["port"]
    with running(tmp_path) as node, node.client() as ours, Client(port) as theirs:
        assert ours.ask(*lines)[1:] == theirs.ask(*lines)[1:]
