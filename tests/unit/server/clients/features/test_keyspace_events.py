"""Keyspace notifications on one node: when they are sent, and that they are free when unused."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.admin.config import change_settings
from pyraft_fast._commands.data import strings
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.spec import SPECS
from tests.unit.server.fake import Client, FakeNode, eventually, running, service

KEY_EVENTS = "PSUBSCRIBE __keyevent@0__:*"


def heard(ear: Client, count: int) -> list[str]:
    """The next events, as `name key`."""
    messages = [ear.reply() for _ in range(count)]
    assert {message[0] for message in messages} == {"pmessage"}
    return [f"{message[2].removeprefix('__keyevent@0__:')} {message[3]}" for message in messages]


def test_events_come_in_the_order_of_the_log(tmp_path: Path) -> None:
    with running(tmp_path, notify_events="EA") as node, node.client() as ear:
        ear.ask(KEY_EVENTS)
        with node.client() as client, node.client() as waiting:
            client.ask("SET a 1", "MULTI", "DEL a", "INCR n", "GET n", "EXEC", "RPUSH l x")
            assert heard(ear, 4) == ["set a", "del a", "incrby n", "rpush l"]
            client.ask("WATCH l", "MULTI", "LPOP l", "LLEN l", "SADD s 1", "EXEC")
            assert heard(ear, 3) == ["lpop l", "del l", "sadd s"]
            waiting.send("BLPOP l 0")
            eventually(lambda: any(service(node).waits._queues.values()))
            client.ask("RPUSH l y")
            assert waiting.reply() == ["l", "y"]
            assert heard(ear, 3) == ["rpush l", "lpop l", "del l"]
            client.ask("SET a 1 NX", "SET a 2 NX", "DEL b", "GET a", "DEL a")
            assert heard(ear, 2) == ["set a", "del a"]


def test_an_expired_key_is_announced_when_the_log_removes_it(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as ear:
        assert client.ask("CONFIG SET notify-keyspace-events Ex") == "OK"
        ear.ask(KEY_EVENTS)
        client.ask("SET a 1 PX 1000")
        node.log.time_ms += 2000
        client.ask("SET b 1")
        assert heard(ear, 1) == ["expired a"]


def test_a_key_may_be_called_like_an_option(tmp_path: Path) -> None:
    with (
        running(tmp_path, notify_events="EA") as node,
        node.client() as client,
        node.client() as ear,
    ):
        client.ask("RPUSH l 2 1")
        ear.ask(KEY_EVENTS)
        assert client.ask("SORT l STORE store", "SORT l STORE a DESC") == [2, 2]
        assert heard(ear, 2) == ["sortstore store", "sortstore a"]


def test_a_failing_notification_does_not_fail_its_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a script would stop halfway on this node only."""

    def fail(look: events.KeyDiff, reply: Any) -> Iterator[events.Event]:
        yield events.GENERIC, "del", look.words[99]

    monkeypatch.setitem(vars(SPECS["del"]), "events", events.Rule(fail))
    monkeypatch.setitem(
        vars(SPECS["incr"]), "events", events.Rule(fail, lambda look: look.words[99])
    )
    script = "redis.call('del', 'a') redis.call('incr', 'a') return redis.call('get', 'a')"
    with (
        running(tmp_path, notify_events="EA") as node,
        node.client() as client,
        node.client() as ear,
    ):
        ear.ask(KEY_EVENTS)
        assert client.ask("SET a 5", f'EVAL "{script}" 0') == ["OK", "1"]


def test_misses_are_announced_on_the_node_that_was_read(tmp_path: Path) -> None:
    with (
        running(tmp_path, notify_events="Em") as node,
        node.client() as client,
        node.client() as ear,
    ):
        ear.ask(KEY_EVENTS)
        client.ask("SET a 1", "MGET a b", "GET c")
        assert heard(ear, 2) == ["keymiss b", "keymiss c"]


def run_by_the_log(node: FakeNode, client: Client) -> Any:
    """The function that runs for a SET in the log."""
    client.ask("SET a 1")
    return service(node).replica.agreement.dispatch_table.logged["SET"].function


def test_without_listeners_the_handler_runs_as_it_is(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as ear:
        ear.ask(KEY_EVENTS, "PSUBSCRIBE *")
        assert run_by_the_log(node, client) is strings.do_set  # nothing is configured
        client.ask("CONFIG SET notify-keyspace-events KEA")
        assert run_by_the_log(node, client) is not strings.do_set
        ear.ask("PUNSUBSCRIBE *", "PUNSUBSCRIBE", "PSUBSCRIBE news.*", "SUBSCRIBE a")
        assert run_by_the_log(node, client) is strings.do_set  # no subscriber matches
        ear.ask("SUBSCRIBE __keyspace@0__:a")
        assert run_by_the_log(node, client) is not strings.do_set
        ear.close()
        eventually(lambda: run_by_the_log(node, client) is strings.do_set)


def test_the_program_may_choose_the_classes(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client, node.client() as ear:
        ear.ask(KEY_EVENTS)
        change_settings(node.settings, {"notify-keyspace-events": "EA"})
        node.engine.calls.submit(["get", "a"]).get(5)  # runs after the change
        client.ask("SET a 1")
        assert heard(ear, 1) == ["set a"]


def test_config_shows_the_classes_as_redis_does(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("CONFIG SET notify-keyspace-events xKE$g")
        assert client.ask("CONFIG GET notify-keyspace-events")[1] == "g$xKE"
        refused = client.ask("CONFIG SET notify-keyspace-events Q")
        assert refused.endswith("- Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
