"""Which blocked clients are retried when data arrive on a key that many wait for."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from pyraft_fast._server.clients.features import waiters
from tests.support.spies import spy
from tests.unit.server.fake import eventually, running, service

CLIENTS = 40


def test_an_element_does_not_make_every_waiter_check_its_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    looks: list[tuple[object, ...]] = []
    monkeypatch.setattr(waiters, "_capacity", spy(waiters._capacity, looks))
    with running(tmp_path) as node, node.client() as client:
        clients = [node.client() for _ in range(CLIENTS)]
        for number, waiter in enumerate(clients):
            waiter.send("BLPOP queue other 0")
            eventually(lambda n=number: node.in_loop(service(node).waits.count_parked) == n + 1)
        client.ask("GET settled")
        looks.clear()
        client.ask("RPUSH queue a b")
        assert [waiter.reply() for waiter in clients[:2]] == [["queue", "a"], ["queue", "b"]]
        client.ask("GET settled")
        assert 0 < len(looks) <= 6
        for waiter in clients:
            waiter.close()
        eventually(lambda: not service(node).waits.waiters)
        assert not any(service(node).waits._queues.values())


PUSH = "EVAL \"return redis.call('RPUSH', KEYS[1], 'a')\" 1 q"
# The commands that block, the pipeline, and the answers of both. Redis gives the same.
OVERTAKINGS: list[tuple[list[str], list[str], list[object], list[object]]] = [
    (["BLPOP q 0"], ["RPUSH q a", "LPOP q"], [["q", "a"]], [1, None]),
    (["BLPOP q 0"], ["LPUSH q a", "LLEN q", "LPUSH q b"], [["q", "a"]], [1, 0, 1]),
    (["BLPOP q 0"] * 2, ["RPUSH q a b c", "LPOP q"], [["q", "a"], ["q", "b"]], [3, "c"]),
    (["BLPOP q 0"] * 2, ["RPUSH q a", "RPUSH q b", "DEL q"], [["q", "a"], ["q", "b"]], [1, 1, 0]),
    (["BLPOP q 0"], [PUSH, "FLUSHALL"], [["q", "a"]], [1, "OK"]),
    (["BLPOP q 0"], ["RPUSH p a", "RENAME p q", "DEL q"], [["q", "a"]], [1, "OK", 0]),
    (
        ["BLPOP q 0"],
        ["MULTI", "RPUSH q a b", "LPOP q", "EXEC", "LPOP q"],
        [["q", "b"]],
        ["OK", "QUEUED", "QUEUED", [2, "a"], None],
    ),
    (
        ["BLMOVE q r LEFT LEFT 0", "BLPOP r 0"],
        ["RPUSH q a", "DEL q r"],
        ["a", ["r", "a"]],
        [1, 0],
    ),
    (["BZPOPMIN z 0"], ["ZADD z 2 a", "ZADD z 1 b"], [["z", "a", "2"]], [1, 1]),
    (["BZPOPMIN z 0"], ["RPUSH z a", "DEL z", "ZADD z 1 b"], [["z", "b", "1"]], [1, 1, 1]),
    (
        ["XREAD BLOCK 0 STREAMS s $"],
        ["XADD s MAXLEN 1 1-1 f 1", "XADD s MAXLEN 1 2-1 f 2"],
        [[["s", [["1-1", ["f", "1"]]]]]],
        ["1-1", "2-1"],
    ),
]


@pytest.mark.parametrize("blocking, pipeline, served, answers", OVERTAKINGS)
def test_a_pipeline_does_not_overtake_blocked_clients(
    tmp_path: Path,
    blocking: list[str],
    pipeline: list[str],
    served: list[object],
    answers: list[object],
) -> None:
    with running(tmp_path) as node, node.client() as client, ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in blocking]
        for count, (waiter, command) in enumerate(zip(clients, blocking, strict=True), 1):
            waiter.send(command)
            eventually(lambda n=count: node.in_loop(service(node).waits.count_parked) == n)
        assert client.ask(*pipeline) == answers
        assert [waiter.reply() for waiter in clients] == served
