"""Keyspace notifications match those of redis-server in content and order, command by command."""

from typing import Any

import pytest

from pyraft_fast._commands.spec import SPECS, WRITE
from pyraft_fast._rdb.payload import dump_value
from pyraft_fast._store.words import text
from pyraft_fast.errors import RaftException
from tests.support.samples import IS_LONG
from tests.unit.commands.random_commands import FAMILIES, Command, Dealer, popping
from tests.unit.commands.random_data_commands import FAMILIES as MORE
from tests.unit.commands.redis_replies import of_redis
from tests.unit.commands.redis_versions import node_like
from tests.unit.commands.subscribers import Subscriber, Telling, heard_of, listen

CALL = "return redis.pcall(unpack(ARGV))"
VALUE = text(dump_value(("string", "v")))
SILENT = {"tree", "pubsub", "scripting", "server", "cluster"}  # groups without events in Redis


@pytest.mark.parametrize("family", [*FAMILIES, *MORE, popping, None])
def test_notifications_match_those_of_redis(reference: Any, family: Any) -> None:
    dealer, node = Dealer(3), node_like(reference, 2, Telling)
    node.clock_ms = reference.time()[0] * 1000
    node.store.changes.choose_events("AnKE")
    ear = Subscriber(node)
    reference.flushall()
    reference.config_set("notify-keyspace-events", "AnKE")
    history: list[Command] = []
    with reference.pubsub(ignore_subscribe_messages=True) as pubsub:
        listen(pubsub)
        for turn in range(300 if IS_LONG else 120):
            deal = family or dealer.rng.choice([*FAMILIES, *MORE, popping])
            if dealer.rng.random() < 0.06:
                deal = FAMILIES[1]
            command = deal(dealer)
            if dealer.rng.random() < 0.1:
                command = ["eval", CALL, "0", *command]
            if command[0] == "zadd" and len(set(command)) < len(command) and len(command) > 4:
                continue  # for a repeated member, Redis may report a score that did not last
            history.append(command)
            of_redis(reference, command)
            node.ask(*command)
            theirs, ours = heard_of(pubsub, reference), ear.take()
            assert ours == theirs, f"turn {turn}: {command}\nbefore: {history[-12:-1]}"
    reference.config_set("notify-keyspace-events", "")


@pytest.mark.parametrize(
    "commands",
    [
        "XADD s 1-1 f v;XADD s MAXLEN 1 2-1 f v;XADD n NOMKSTREAM 1-1 f v;XDEL s 2-1 9-9;"
        "XDEL s 9-9;XTRIM s MAXLEN 0;XADD s 3-1 f v;XADD s 4-1 f v;XTRIM s MINID 4;"
        "XSETID s 7-7;XADD s 3-3 a b",
        "XGROUP CREATE s g 0;XGROUP CREATE s g 0 MKSTREAM;XGROUP CREATE s g 0;XGROUP SETID s g $;"
        "XGROUP CREATECONSUMER s g a;XGROUP CREATECONSUMER s g a;XGROUP DELCONSUMER s g b;"
        "XGROUP DELCONSUMER s g a;XGROUP DESTROY s h;XGROUP DESTROY s g",
        "XADD s 1-1 f v;XADD s 2-1 f v;XGROUP CREATE s g 0;"
        "XREADGROUP GROUP g a COUNT 1 STREAMS s >;XREADGROUP GROUP g b STREAMS s 0;"
        "XREADGROUP GROUP g a STREAMS s >;XCLAIM s g c 0 1-1;XAUTOCLAIM s g d 0 0;XACK s g 1-1;"
        "XGROUP CREATE s streams 0;XREADGROUP GROUP streams streams STREAMS s >",
        f"RESTORE a 0 {VALUE};RESTORE a 0 {VALUE};RESTORE a 0 {VALUE} REPLACE;"
        f"RESTORE a 0 x REPLACE;RESTORE a 1 {VALUE} REPLACE ABSTTL;RESTORE a 1 {VALUE} ABSTTL",
        "SET a 1;MOVE a 1;SET b 2;COPY b c DB 3;COPY b a;MOVE a 1;MOVE b 1;SET b 2;MOVE b 1",
    ],
)
def test_notifications_of_streams_and_databases_match_those_of_redis(
    reference: Any, commands: str
) -> None:
    node = node_like(reference, 2, Telling)
    node.store.changes.choose_events("AnKE")
    ear = Subscriber(node)
    reference.flushall()
    reference.config_set("notify-keyspace-events", "AnKE")
    with reference.pubsub(ignore_subscribe_messages=True) as pubsub:
        listen(pubsub)
        for command in commands.split(";"):
            answer = of_redis(reference, command.split())
            assert (type(answer) is tuple) == isinstance(node.ask(*command.split()), RaftException)
            assert ear.take() == heard_of(pubsub, reference), command
    reference.config_set("notify-keyspace-events", "")


def test_every_write_has_its_events() -> None:
    writes = {
        name for name, one in SPECS.items() if one.kind == WRITE and one.docs.group not in SILENT
    }
    assert writes - {name for name, one in SPECS.items() if one.events} == {"xack"}
