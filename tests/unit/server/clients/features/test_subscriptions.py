"""Pub/sub on one node: replies match Redis, and the right subscribers get each message."""

import contextlib
import random
import re
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._native._entry import KIND_CONFIG
from pyraft_fast._raft.membership import LEARNER, VOTER, Member, Membership
from pyraft_fast._server.clients.features import subscriptions
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from tests.support.peers import require_version
from tests.support.samples import sample
from tests.unit.commands.conftest import redis_client
from tests.unit.server.fake import Client, FakeLog, FakeNode, eventually, running, service

__all__ = ["redis_client"]

LINES = [
    "SUBSCRIBE a", "SUBSCRIBE a b a", "subscribe b", "SUBSCRIBE", "UNSUBSCRIBE", "UNSUBSCRIBE a",
    "UNSUBSCRIBE a b", "PSUBSCRIBE *", "PSUBSCRIBE a* [ab] ?", "PUNSUBSCRIBE", "PUNSUBSCRIBE *",
    "SSUBSCRIBE a", "SSUBSCRIBE b c", "SUNSUBSCRIBE", "SUNSUBSCRIBE b", "RESET", "HELLO 3",
    "HELLO 3", "HELLO 3", "HELLO 2", "PUBLISH a", "SPUBLISH b \"\"", "PUBSUB", "PUBSUB CHANNELS",
    "PUBSUB CHANNELS b*", "PUBSUB NUMPAT", "PUBSUB HELP",
    "PUBSUB NUMSUB", "PUBSUB NUMSUB a b c a", "PUBSUB SHARDCHANNELS", "PUBSUB SHARDNUMSUB a b",
    "GET a", "NONE", "PING", "PING x y", "CLIENT GETNAME", "SELECT 0",
    "MULTI\r\nPUBLISH a 1\r\nPUBLISH b 2\r\nEXEC", "PUBLISH a 1\r\nSUBSCRIBE a\r\nPUBLISH a 2",
    *["PUBLISH a hello", "PUBLISH b \"two words\"", "PUBLISH c \xe9", "SPUBLISH a 1"] * 4,
]  # fmt: skip


VARYING = re.compile(rb"^[:$]\d+|^\d+\.\d+\.\d+")


class RawClient(Client):
    """A client that returns all bytes received up to the reply to its own PING."""

    count = 0

    def heard(self) -> list[bytes]:
        RawClient.count += 1
        self.send(f"PING end-{RawClient.count}")
        end, lines = b"end-%d\r\n" % RawClient.count, [b""]
        while lines[-1] != end:
            lines.append(self.file.readline())
            assert lines[-1], lines
        lines = lines[1 : -4 if lines[-4:-3] == [b"$4\r\n"] else -2]
        return lines[:-1] if lines[-1:] == [b"*2\r\n"] else lines


def told(ears: list[RawClient], who: int, line: str) -> list[list[bytes]]:
    """Send a line from one client, and return what each receives. Lists of names are sorted."""
    ears[who].send(line)
    heard = [ears[who].heard(), *(ear.heard() for ear in ears if ear is not ears[who])]
    is_listed = "CHANNELS" in line
    return [sorted(lines) if is_listed or len(lines) > 8 else lines for lines in heard]


def set_members(log: FakeLog, *roles: str) -> None:
    """Append a membership whose first member is the node under test."""
    members = [Member(str(n), f"127.0.0.1:{n}", 76 + n, role) for n, role in enumerate(roles, 1)]
    log.append(Membership(9, tuple(members)).encode(), 0, kind=KIND_CONFIG)


@pytest.mark.parametrize(
    ("publish", "subscribe"), [("PUBLISH", "SUBSCRIBE"), ("SPUBLISH", "SSUBSCRIBE")]
)
def test_messages_skip_the_log_only_while_the_node_is_the_only_member(
    tmp_path: Path, publish: str, subscribe: str
) -> None:
    log = FakeLog()
    set_members(log, VOTER)
    with running(tmp_path, log) as node, node.client() as client, node.client() as listener:
        listener.ask(f"{subscribe} news")

        def count_entries_for_messages() -> int:
            before = len(log.records)
            for number in range(100):
                assert client.ask(f"{publish} news {number}") == 1
                assert listener.reply()[1:] == ["news", str(number)]
            return len(log.records) - before

        assert count_entries_for_messages() < 100
        assert count_entries_for_messages() == 0
        listener.ask("RESET")
        assert client.ask(f"{publish} news unheard") == 0
        listener.ask(f"{subscribe} news")
        assert count_entries_for_messages() == 0
        node.in_loop(lambda: set_members(log, VOTER, LEARNER))
        assert count_entries_for_messages() >= 100


def test_a_message_that_skips_the_log_waits_for_the_writes_before_it(tmp_path: Path) -> None:
    log = FakeLog()
    set_members(log, VOTER)
    with running(tmp_path, log) as node, node.client() as client, node.client() as listener:
        for _ in range(100):
            client.ask("PUBLISH news early")
        listener.ask("SUBSCRIBE news")
        log.commit = False
        client.send("SET order paid")
        eventually(lambda: log.kept)
        client.send("PUBLISH news late")
        eventually(lambda: any(one.queued for one in [*service(node).front.clients.values()]))
        assert listener.ask("PING") == ["pong", ""]
        node.in_loop(log.commit_kept)
        node.in_loop(node.consensus().pump)
        assert listener.reply() == ["message", "news", "late"]
        assert [client.reply(), client.reply()] == ["OK", 1]


@pytest.mark.parametrize("is_only_member", [False, True])
@pytest.mark.parametrize("seed", sample(1, range(4)))
def test_subscribers_get_the_same_replies_as_from_redis(
    tmp_path: Path, redis_client: Any, seed: int, is_only_member: bool
) -> None:
    require_version(
        redis_client,
        "Redis 7.0",
        because="later ones send a publisher its own message after the reply",
    )
    rng = random.Random(seed)
    port = redis_client.connection_pool.connection_kwargs["port"]
    log = FakeLog()
    if is_only_member:
        set_members(log, VOTER)
    with running(tmp_path, log) as node, contextlib.ExitStack() as clients:
        ours = [clients.enter_context(RawClient(node.engine.port)) for _ in range(4)]
        for _ in range(100):  # frequent messages skip the log where they can
            ours[0].ask("PUBLISH a early", "SPUBLISH a early")
        theirs = [clients.enter_context(RawClient(port)) for _ in range(4)]
        for _ in range(400):
            who, line = rng.randrange(4), rng.choice(LINES)
            wanted, found = told(theirs, who, line), told(ours, who, line)
            if line.startswith("HELLO"):  # its reply has the connection id and the version
                found = [[VARYING.sub(b"n", one) for one in lines] for lines in found]
                wanted = [[VARYING.sub(b"n", one) for one in lines] for lines in wanted]
            assert found == wanted, (who, line)
        clients.close()
        eventually(lambda: not node.store.channels.clients)
        assert not any(node.store.channels.of.values())


def test_pubsub_refuses_what_redis_refuses(tmp_path: Path, redis_client: Any) -> None:
    port = redis_client.connection_pool.connection_kwargs["port"]
    lines = ["CHANNELS a b", "numpat x", "NONE", "HELP x", "shardchannels a b", "SHARD"]
    with running(tmp_path) as node, node.client() as ours, Client(port) as theirs:
        for line in lines:
            assert ours.ask(f"PUBSUB {line}") == theirs.ask(f"PUBSUB {line}")


def listening(node: FakeNode, *lines: str) -> Client:
    client = node.client()
    client.ask(*lines)
    return client


def test_a_new_subscriber_gets_no_earlier_message(tmp_path: Path) -> None:
    """This covers messages that a starting node replays, and those a slow node has yet to apply."""
    log = FakeLog()
    log.append_commands(["publish", "a", "replayed"])
    with running(tmp_path, log) as node:
        node.in_loop(lambda: log.append_commands(["publish", "a", "late"]))
        with listening(node, "SUBSCRIBE a") as ear, node.client() as client:
            assert client.ask("PUBLISH a new") == 1
            assert ear.reply() == ["message", "a", "new"]


def test_a_message_published_right_after_subscribe_is_delivered(tmp_path: Path) -> None:
    """It publishes on another connection to the same node, before the confirmation arrives."""
    with running(tmp_path) as node, node.client() as client, node.client() as ear:
        reads = len(node.log.reads)
        node.log.answer_reads = False
        ear.send("SUBSCRIBE a b")
        eventually(lambda: len(node.log.reads) > reads)
        node.in_loop(lambda: node.log.append_commands(["publish", "a", "of another node"]))
        assert client.ask("PUBLISH a soon", "PUBLISH c no", "SPUBLISH b no") == [0, 0, 0]
        node.log.answer_reads = True
        node.in_loop(lambda: node.consensus().events.resend())
        assert [ear.reply() for _ in range(3)] == [
            ["subscribe", "a", 1],
            ["subscribe", "b", 2],
            ["message", "a", "soon"],
        ]
        assert client.ask("PUBLISH b later") == 1
        assert ear.reply() == ["message", "b", "later"]


def test_a_client_may_subscribe_without_a_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The exception is a node that has yet to catch up on messages from before its start."""
    monkeypatch.setattr("pyraft_fast._server.reads.queue.ANSWER_SECONDS", 0.1)
    log = FakeLog()
    leader, log.role = log.role, RoleStatus("candidate", 2, "", "", False)
    with running(tmp_path, log) as node, node.client() as ear, node.client() as client:
        assert ear.ask("SUBSCRIBE a").startswith("-LOADING ")
        node.in_loop(lambda: node.consensus().events.role(leader))
        assert ear.ask("SUBSCRIBE a") == ["subscribe", "a", 1]
        node.in_loop(lambda: node.consensus().events.role(log.role))
        assert ear.ask("SUBSCRIBE b") == ["subscribe", "b", 2]
        node.in_loop(lambda: node.consensus().events.role(leader))
        assert client.ask("PUBLISH b x") == 1
        assert ear.reply() == ["message", "b", "x"]


def test_a_slow_subscriber_is_disconnected_and_others_continue(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    text = "x" * 60_000
    with running(tmp_path, output_limits="pubsub 3mb 0 0") as node, node.client() as client:
        slow, quick = (listening(node, "SUBSCRIBE a") for _ in range(2))
        sent = 0
        while client.ask(f"PUBLISH a {text}") == 2:
            sent += 1
            assert quick.reply() == ["message", "a", text]
            assert sent < 1000
        assert quick.reply() == ["message", "a", text]
        assert 3 << 20 < sent * len(text) < 30 << 20
        eventually(lambda: len(service(node).front.clients) == 2)
        assert "too many unread answers" in caplog.text
        slow.close()
        quick.close()


def test_subscribers_are_disconnected_when_a_snapshot_skips_messages(tmp_path: Path) -> None:
    path = str(tmp_path / "raft_1_1_40.dat")
    write_snapshot(path, Meta(9, 40, 1, 1, b"", {}, 0), [])
    with running(tmp_path / "node") as node, node.client() as other:
        with listening(node, "SUBSCRIBE a") as ear:
            node.in_loop(lambda: service(node).replica.log.loader.load(path, None))
            assert ear.ended()
        assert any("disconnecting 1 subscribers" in line for line in node.lines)
        eventually(lambda: not service(node).front.gate.loading)
        assert other.ask("PUBSUB CHANNELS") == []


def test_messages_of_one_entry_come_in_its_order(tmp_path: Path) -> None:
    """This holds whichever channels other clients subscribe to, and in either protocol."""
    rng = random.Random(1)
    said = [(rng.choice("aaaaabc"), str(number)) for number in range(500)]
    with running(tmp_path) as node, node.client() as client, contextlib.ExitStack() as ears:
        heard = []
        for protocol in (2, 2, 3):
            for channels in ("a", "b", "ab", "abc"):
                ear = ears.enter_context(node.client())
                ear.ask(f"HELLO {protocol}")
                assert ear.ask(*(f"SUBSCRIBE {channel}" for channel in channels))
                heard.append((ear, channels))
            pattern = ears.enter_context(listening(node, "PSUBSCRIBE [ab]"))
        client.ask(*(f"PUBLISH {channel} {text}" for channel, text in said))
        for ear, channels in heard:
            wanted = [["message", *one] for one in said if one[0] in channels]
            assert [ear.reply() for _ in wanted] == wanted
        wanted = [["pmessage", "[ab]", *one] for one in said if one[0] in "ab"]
        assert [pattern.reply() for _ in wanted] == wanted


def test_an_unsubscribing_client_gets_the_messages_published_before(tmp_path: Path) -> None:
    """Messages buffered for a channel go to the clients that were subscribed at the time."""
    with running(tmp_path) as node, listening(node, "SUBSCRIBE a") as ear, node.client() as other:
        channels = node.store.channels
        (listener,) = channels.clients

        def say_and_leave() -> None:
            channels.publish("a", "1")
            channels.publish("a", "2")
            subscriptions.end(listener)
            channels.publish("a", "3")

        node.in_loop(say_and_leave)
        assert other.ask("SUBSCRIBE a") == ["subscribe", "a", 1]
        assert [ear.reply(), ear.reply()] == [["message", "a", "1"], ["message", "a", "2"]]
        assert ear.ask("PING") == "PONG"


def test_subscriptions_that_come_together_share_a_read(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        reads = len(node.log.reads)
        told = client.ask(*(f"SUBSCRIBE c{n}" for n in range(500)), "GET a", "PSUBSCRIBE x")
        assert told[:500] == [["subscribe", f"c{n}", n + 1] for n in range(500)]
        assert told[500].startswith("-ERR Can't execute 'get'")
        assert told[501] == ["psubscribe", "x", 501]
        assert len(node.log.reads) - reads <= 4  # however many pieces they came in


def test_subscriptions_per_connection_are_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscriptions, "SUBSCRIPTIONS_MAX", 2)
    with running(tmp_path) as node, node.client() as client:
        told = client.ask("SUBSCRIBE a", "PSUBSCRIBE b", "SSUBSCRIBE c", "PING")
        assert told[2:] == ["-ERR a connection has at most 2 subscriptions", ["pong", ""]]


def test_a_message_comes_between_whole_replies(tmp_path: Path) -> None:
    """A connection gets its own transaction's messages, and the EXEC reply stays in one piece."""
    with running(tmp_path) as node, node.client() as client:
        client.ask("HELLO 3", "SUBSCRIBE a")
        client.send("MULTI", "PUBLISH a 1", "INCR n", "PUBLISH a 2", "EXEC")
        assert [client.reply() for _ in range(7)] == [
            "OK", "QUEUED", "QUEUED", "QUEUED", ["message", "a", "1"], ["message", "a", "2"],
            [1, 1, 1],
        ]  # fmt: skip


def test_scripts_publish_and_learn_nothing_that_differs_between_nodes(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        service(node)
        with listening(node, "SUBSCRIBE a") as ear:
            script = (
                "\"return {redis.call('publish', 'a', 'x'), redis.call('spublish', 'a', 'x')}\""
            )
            assert client.ask(f"EVAL {script} 0") == [0, 0]
            assert ear.reply() == ["message", "a", "x"]


def test_clients_that_listen_are_shown_and_may_be_silent(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("CONFIG SET timeout 50")
        with listening(node, "SUBSCRIBE a", "SUBSCRIBE b", "PSUBSCRIBE *") as ear:
            shown = client.ask("CLIENT LIST TYPE pubsub")
            assert " flags=P " in shown
            assert " sub=2 psub=1 ssub=0 multi=-1 " in shown
            info = client.ask("INFO stats")
            assert "pubsub_channels:2\r\npubsub_patterns:1\r\n" in info
            front = service(node).front
            node.in_loop(lambda: subscribing_only_stays(front))
            assert client.ended()
            assert ear.ask("PING") == ["pong", ""]


def subscribing_only_stays(front: Any) -> None:
    for client in front.clients.values():
        client.info.seen -= 100
    front.second_passed(50)
