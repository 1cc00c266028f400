"""XINFO: describes a stream, its groups and their consumers."""

import sys
from typing import Any, Final

from pyraft_fast._commands.data.stream_groups import no_group_of_key, wrong_subcommand
from pyraft_fast._commands.data.streams import shown, stream
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._native._streams import shown_id
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import Stream
from pyraft_fast._store.types.streams import UNKNOWN, Consumer, ConsumerGroup
from pyraft_fast._store.words import (
    Words,
    byte_text,
    integer,
    option,
    subcommand_error,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status

COMMANDS: Final = Commands("stream")

_SHOWN: Final = 10  # the default COUNT of FULL
_HELP: Final = (
    "XINFO STREAM key [FULL [COUNT count]]",
    "XINFO GROUPS key",
    "XINFO CONSUMERS key group",
)


def _sorted(named: dict[str, Any]) -> list[Any]:
    return [(name, named[name]) for name in sorted(named, key=byte_text)]


def _of_stream(store: Store, value: Stream, words: Words) -> Map:
    count = _SHOWN
    if len(words) > 3:
        if len(words) not in (4, 6) or option(words[3]) != "FULL":
            raise wrong_subcommand(words)
        if len(words) == 6:
            if option(words[4]) != "COUNT":
                raise wrong_subcommand(words)
            count = integer(words[5])
            count = _SHOWN if count < 0 else count or sys.maxsize
    blocks = value.entries.blocks
    about = Map(
        {
            "length": len(value),
            "radix-tree-keys": len(blocks),  # Redis keeps such blocks in a tree
            "radix-tree-nodes": len(blocks) + 1,
            "last-generated-id": shown_id(value.last_id),
            "max-deleted-entry-id": shown_id(value.deleted_id),
            "entries-added": value.added,
            "recorded-first-entry-id": shown_id(value.first_id),
        }
    )
    if len(words) > 3:
        about["entries"] = list(map(shown, value.behind(-1, count, keeps_raw=True)))
        groups = _sorted(value.groups)
        about["groups"] = [_whole_group(store, value, name, group, count) for name, group in groups]
        return about
    about["groups"] = len(value.groups)
    about["first-entry"] = shown(value.entries.first()) if blocks else None
    about["last-entry"] = shown(value.entries.last()) if blocks else None
    return about


def _whole_group(store: Store, value: Stream, name: str, group: ConsumerGroup, count: int) -> Map:
    pending = []
    for entry_id in group.pending.between(0, None, count):
        one = group.deliveries[entry_id]
        at_ms = one.time_ms + store.shift_ms
        pending.append([shown_id(entry_id), one.consumer.name, at_ms, one.count])
    return Map(
        {
            "name": name,
            "last-delivered-id": shown_id(group.last_id),
            "entries-read": None if group.read == UNKNOWN else group.read,
            "lag": value.lag(group, store.allows(rules.TRIMMED_LAG)),
            "pel-count": group.pending.size,
            "pending": pending,
            "consumers": [
                _whole_consumer(store, group, consumer, count)
                for _, consumer in _sorted(group.consumers)
            ],
        }
    )


def _if_active(store: Store, name: str, consumer: Consumer, ms: int) -> dict[str, int]:
    """A field of Redis 7.2, which is -1 for a consumer that has never got an entry."""
    is_shown = store.behaviour.tracks_activity
    return {name: max(ms, 0) if consumer.active_ms else -1} if is_shown else {}


def _whole_consumer(store: Store, group: ConsumerGroup, consumer: Consumer, count: int) -> Map:
    pending = []
    for entry_id in consumer.pending.between(0, None, count):
        one = group.deliveries[entry_id]
        pending.append([shown_id(entry_id), one.time_ms + store.shift_ms, one.count])
    return Map(
        {
            "name": consumer.name,
            "seen-time": consumer.seen_ms + store.shift_ms,
            **_if_active(store, "active-time", consumer, consumer.active_ms + store.shift_ms),
            "pel-count": consumer.pending.size,
            "pending": pending,
        }
    )


def _of_groups(store: Store, value: Stream, words: Words) -> list[Map]:
    return [
        Map(
            {
                "name": name,
                "consumers": len(group.consumers),
                "pending": group.pending.size,
                "last-delivered-id": shown_id(group.last_id),
                "entries-read": None if group.read == UNKNOWN else group.read,
                "lag": value.lag(group, store.allows(rules.TRIMMED_LAG)),
            }
        )
        for name, group in _sorted(value.groups)
    ]


def _of_consumers(store: Store, value: Stream, words: Words) -> list[Map]:
    group = value.groups.get(words[3])
    if group is None:
        raise no_group_of_key(words[2], words[3])
    return [
        Map(
            {
                "name": name,
                "pending": consumer.pending.size,
                "idle": max(store.now_ms - consumer.seen_ms, 0),
                **_if_active(store, "inactive", consumer, store.now_ms - consumer.active_ms),
            }
        )
        for name, consumer in _sorted(group.consumers)
    ]


SUBCOMMANDS: Final = (
    sub("STREAM key [FULL] [COUNT count]", "Describes a stream.", _of_stream),
    sub("GROUPS key", "Describes the groups of a stream.", _of_groups),
    sub("CONSUMERS key group", "Describes the consumers of a group.", _of_consumers),
    sub("HELP", "Lists the subcommands.", acl="stream"),
)


@COMMANDS.read(
    "XINFO <STREAM|GROUPS|CONSUMERS|HELP> [key] [group] [FULL] [COUNT count]",
    "5.0.0",
    "Describes a stream, its groups, or their consumers.",
    acl="",
    subcommands=SUBCOMMANDS,
)
def do_xinfo(context: Context, words: Words) -> object:
    if option(words[1]) == "HELP":
        if len(words) > 2:
            raise subcommand_error("xinfo", words[1])
        return [Status(line) for line in _HELP]
    function = COMMANDS["xinfo"].subcommand_in(words).function
    value = stream(context.store.find(words[2]))
    if value is None:
        raise CommandError("no such key")
    return function(context.store, value, words)
