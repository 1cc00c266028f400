"""A call is counted once, under the name that its caller used."""

from pathlib import Path

from pyraft_fast._commands.fingerprint import mark_intended
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast.errors import HandlerError
from tests.unit.server.fake import eventually, running, service


def test_a_blocking_call_counts_once_however_it_is_sent(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as waiter, node.client() as client:
        stats = service(node).replica.agreement.dispatch_table.command_stats
        waiter.send("BLPOP jobs 0")
        eventually(lambda: node.in_loop(service(node).waits.count_parked))
        client.ask("RPUSH jobs a b c")
        assert waiter.reply() == ["jobs", "a"]
        assert stats["blpop"].calls == 1

        envelope = ["RAFT.ONCE", "session", 1, node.store.now_ms + 60_000]
        for words in (["BLPOP", "jobs", 0], [*envelope, "BLPOP", "jobs", 0]):
            node.engine.calls.submit(words).get(10)
        assert client.ask("LLEN jobs") == 0
        assert (stats["blpop"].calls, stats["raft.once"].calls) == (3, 0)


def test_an_intended_exception_does_not_hide_the_message_of_an_error() -> None:
    stats, answer = CommandStats(), HandlerError("OutOfStock")
    mark_intended(answer)
    stats.fail(answer)
    assert stats.latest_error == "OutOfStock"
    stats.fail(HandlerError("KeyError"))
    stats.fail(answer)
    assert (stats.failed, stats.intended, stats.latest_error) == (3, 2, "KeyError")
