"""Consumer groups: creating them, and acknowledging, listing and claiming their entries.

Times use the log's clock, so changing a wall clock does not make a consumer look idle.
"""

from typing import Any, Final, NamedTuple

from pyraft_fast._commands import growth
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.stream_ids import read_any, read_end, read_id, read_start
from pyraft_fast._commands.data.streams import shown, stream
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.documentation import LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._streams import shown_id
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import Stream
from pyraft_fast._store.types.streams import UNKNOWN, Consumer, ConsumerGroup
from pyraft_fast._store.words import (
    INT64_MAX,
    Words,
    byte_text,
    cited,
    integer,
    option,
    syntax_error,
)
from pyraft_fast.errors import BusyGroup, CommandError, NoGroup
from pyraft_fast.protocol.replies import NIL_ARRAY, Status

COMMANDS: Final = Commands("stream")

_CLAIMED: Final = 100  # the default COUNT of XAUTOCLAIM
_SCAN_FACTOR: Final = 10  # it examines at most this many times COUNT entries
_PENDING_STEP: Final = 256  # ids that XPENDING fetches at a time, once IDLE has passed over some
_HELP: Final = (
    "XGROUP CREATE key group <id|$> [MKSTREAM] [ENTRIESREAD count]",
    "XGROUP SETID key group <id|$> [ENTRIESREAD count]",
    "XGROUP DESTROY key group",
    "XGROUP CREATECONSUMER key group consumer",
    "XGROUP DELCONSUMER key group consumer",
)


def no_group(key: object, name: object, more: str = "") -> NoGroup:
    """The error for a missing stream or group."""
    return NoGroup(f"No such key '{cited(key)}' or consumer group '{cited(name)}'{more}")


def no_group_of_key(key: object, name: object) -> NoGroup:
    """The error for a missing group in an existing stream."""
    return NoGroup(f"No such consumer group '{cited(name)}' for key name '{cited(key)}'")


def group_of(value: Stream | None, name: Any) -> ConsumerGroup | None:
    """Look up a stream's group by name. If the journal has saved the stream, it saves that too."""
    if value is None:
        return None
    group = value.groups.get(name)
    if group is not None and value.saved is not None:
        value.saved.add_group(group)
    return group


def consumer_of(
    value: Stream, group: ConsumerGroup, name: Any, store: Store, is_active: bool
) -> Consumer:
    """Get or create a consumer, and mark it as seen now. It is active if it gets entries."""
    now_ms = store.now_ms
    consumer = group.consumers.get(name)
    if consumer is None:
        consumer = group.consumers[name] = Consumer(name, now_ms)
        value.record_change(name)
    consumer.seen_ms = now_ms
    if is_active and store.behaviour.tracks_activity:
        consumer.active_ms = now_ms
    return consumer


def note_attempt(value: Stream, group: ConsumerGroup, name: Any, store: Store) -> None:
    """Record that a consumer has asked for entries, whether or not it gets any."""
    if store.level >= rules.IDLE_CONSUMERS:
        consumer_of(value, group, name, store, is_active=False)


# XGROUP


def wrong_subcommand(words: Words) -> CommandError:
    """The error for an unknown subcommand or invalid arguments."""
    name, command = cited(words[1]), option(words[0])
    return CommandError(
        f"unknown subcommand or wrong number of arguments for '{name:.128}'. Try {command} HELP."
    )


def _group_options(words: Words, makes: bool) -> tuple[bool, int]:
    """Parse the options MKSTREAM and ENTRIESREAD."""
    is_made, read, at = False, UNKNOWN, 5
    while at < len(words):
        word = option(words[at])
        if word == "MKSTREAM" and makes:
            is_made = True
        elif word == "ENTRIESREAD" and at + 1 < len(words):
            at += 1
            read = integer(words[at])
            if read < UNKNOWN:
                raise CommandError("value for ENTRIESREAD must be positive or -1")
        else:
            raise wrong_subcommand(words)
        at += 1
    return is_made, read


def _create(store: Store, words: Words) -> bool:
    makes, read = _group_options(words, True)
    value = _stream_of(store, words, makes)
    if words[4] == "$":
        last_id = 0 if value is None else value.last_id
    else:
        last_id = read_id(words[4])
    if value is None:
        value = store.data[words[2]] = Stream()
    if words[3] in value.groups:
        raise BusyGroup("Consumer Group name already exists")
    value.groups[words[3]] = ConsumerGroup(last_id, read)
    value.record_change(words[3], last_id)
    return True


def _stream_of(store: Store, words: Words, may_lack: bool = False) -> Stream | None:
    value = stream(store.find_for_write(words[2]))
    if value is None and not may_lack:
        raise CommandError(
            "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to "
            "use the MKSTREAM option to create an empty stream automatically."
        )
    return value


def _known(store: Store, words: Words) -> tuple[Stream, ConsumerGroup]:
    value = _stream_of(store, words)
    group = group_of(value, words[3])
    if value is None or group is None:
        raise no_group_of_key(words[2], words[3])
    return value, group


def _set_id(store: Store, words: Words) -> bool:
    read = _group_options(words, False)[1]
    value, group = _known(store, words)
    group.last_id = value.last_id if words[4] == "$" else read_any(words[4])
    group.read = read
    value.record_change(words[3], group.last_id)
    return True


def _destroy(store: Store, words: Words) -> int:
    value = _stream_of(store, words)
    if value is None or value.groups.pop(words[3], None) is None:
        return 0
    value.record_change(words[3])
    return 1


def _create_consumer(store: Store, words: Words) -> int:
    value, group = _known(store, words)
    if words[4] in group.consumers:
        return 0
    consumer_of(value, group, words[4], store, is_active=False)
    return 1


def _delete_consumer(store: Store, words: Words) -> int:
    value, group = _known(store, words)
    consumer = group.consumers.get(words[4])
    if consumer is None:
        return 0
    value.record_change(words[4])
    return group.remove(consumer)


XGROUP: Final = (
    sub("CREATE key group id [MKSTREAM] [ENTRIESREAD count]", "Creates a group.", _create,
        key_flags="RW insert"),
    sub("CREATECONSUMER key group consumer", "Creates a consumer.", _create_consumer,
        key_flags="RW insert"),
    sub("DELCONSUMER key group consumer", "Deletes a consumer.", _delete_consumer,
        key_flags="RW delete"),
    sub("DESTROY key group", "Deletes a group.", _destroy, key_flags="RW delete"),
    sub("SETID key group id [ENTRIESREAD count]", "Sets a group's last id.", _set_id),
    sub("HELP", "Lists the subcommands.", lambda store, words: [Status(line) for line in _HELP],
        acl="stream"),
)  # fmt: skip


@COMMANDS.write(
    "XGROUP <CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER|HELP> [key] [group] [argument ...]",
    "5.0.0",
    "Manages consumer groups.",
    level=2,
    grows=growth.of_verbs("CREATE", "CREATECONSUMER"),
    acl="",
    repeatable=True,
    events=events.changed_group,
    subcommands=XGROUP,
)
def do_xgroup(context: Context, words: Words) -> object:
    return COMMANDS["xgroup"].subcommand_in(words).function(context.store, words)


# Pending entries


def _none_pending(context: Context, words: Words) -> object:
    group = group_of(stream(context.store.find(words[1])), words[2])
    if group is not None and not group.deliveries.keys().isdisjoint(map(read_id, words[3:])):
        return NotImplemented
    return 0


@COMMANDS.write(
    "XACK key group id ...",
    "5.0.0",
    "Acknowledges pending entries.",
    level=2,
    noop=_none_pending,
    grows=False,
    fast=True,
    repeatable=True,
)
def do_xack(context: Context, words: Words) -> int:
    value = stream(context.store.find_for_write(words[1]))
    group = group_of(value, words[2])
    if value is None or group is None:
        return 0
    count = 0
    for entry_id in [read_id(word) for word in words[3:]]:
        if group.settle(entry_id):
            value.record_change("ack", entry_id)
            count += 1
    return count


@COMMANDS.read(
    "XPENDING key group [IDLE min-idle-time] [start] [end] [count] [consumer]",
    "5.0.0",
    "Lists entries that have not been acknowledged.",
    complexity=LINEAR,
    price=costs.pending,
)
def do_xpending(context: Context, words: Words) -> list[object]:
    if len(words) != 3 and not 6 <= len(words) <= 9:
        raise syntax_error()
    if len(words) == 3:
        return _pending_sums(_looked_up(context, words))

    at, idle_ms = 3, 0
    if option(words[3]) == "IDLE":
        at, idle_ms = 5, integer(words[4])
        if len(words) < 8:
            raise syntax_error()
    count = max(integer(words[at + 2]), 0)
    start, end = read_start(words[at]), read_end(words[at + 1])

    group = _looked_up(context, words)
    pending = group.pending
    if at + 3 < len(words):
        consumer = group.consumers.get(words[at + 3])
        if consumer is None:
            return []
        pending = consumer.pending

    found: list[Any] = []
    now_ms = context.store.now_ms
    step = count
    while len(found) < count and (ids := pending.between(start, end + 1, step)):
        for entry_id in ids:
            known = group.deliveries[entry_id]
            idle = now_ms - known.time_ms
            if len(found) < count and (not idle_ms or idle >= idle_ms):
                found.append([shown_id(entry_id), known.consumer.name, max(idle, 0), known.count])
        start, step = ids[-1] + 1, _PENDING_STEP
    return found


def _looked_up(context: Context, words: Words) -> ConsumerGroup:
    group = group_of(stream(context.store.find(words[1])), words[2])
    if group is None:
        raise no_group(words[1], words[2])
    return group


def _pending_sums(group: ConsumerGroup) -> list[object]:
    blocks = group.pending.blocks
    if not blocks:
        return [0, None, None, NIL_ARRAY]
    owners = sorted(group.consumers.values(), key=lambda one: byte_text(one.name))
    sums = [[owner.name, str(owner.pending.size)] for owner in owners if owner.pending.size]
    return [group.pending.size, shown_id(blocks[0][0]), shown_id(blocks[-1][-1]), sums]


# Claiming


class ClaimOptions(NamedTuple):
    """The options of XCLAIM."""

    time_ms: int
    deliveries: int  # the new delivery count; UNKNOWN increments it
    last_id: int
    forces: bool  # also claim entries that are not pending
    just_ids: bool


def _claim_options(store: Store, words: Words, at: int) -> ClaimOptions:
    # TIME is given by the wall clock, but deliveries are stored by the log's clock.
    now_ms = store.wall_ms
    time_ms, count, last_id = now_ms, UNKNOWN, 0
    flags = set()
    while at < len(words):
        word = option(words[at])
        if word in ("FORCE", "JUSTID"):
            flags.add(word)
        elif word in ("IDLE", "TIME", "RETRYCOUNT", "LASTID") and at + 1 < len(words):
            at += 1
            if word == "LASTID":
                last_id = read_id(words[at])
            else:
                number = integer(words[at], f"Invalid {word} option argument for XCLAIM")
                if word == "RETRYCOUNT":
                    count = max(number, UNKNOWN)
                else:
                    time_ms = now_ms - number if word == "IDLE" else number
        else:
            raise CommandError(f"Unrecognized XCLAIM option '{cited(words[at])}'")
        at += 1

    if not 0 <= time_ms <= now_ms:
        time_ms = now_ms
    return ClaimOptions(
        time_ms - store.shift_ms, count, last_id, "FORCE" in flags, "JUSTID" in flags
    )


def _ids_in(words: Words, at: int) -> list[int]:
    """Parse ids from word `at` up to the first word that is not an id."""
    found = []
    for word in words[at:]:
        try:
            found.append(read_id(word))
        except CommandError:
            break
    return found


@COMMANDS.write(
    "XCLAIM key group consumer min-idle-time id ... [IDLE ms] [TIME unix-time-milliseconds] "
    "[RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
    "5.0.0",
    "Hands pending entries over to another consumer.",
    level=2,
    grows=False,
    fast=True,
    repeatable=True,
    events=events.new_consumers,
)
def do_xclaim(context: Context, words: Words) -> list[object]:
    store = context.store
    value = stream(store.find_for_write(words[1]))
    group = group_of(value, words[2])
    if value is None or group is None:
        raise no_group(words[1], words[2])
    idle_ms = integer(words[4], "Invalid min-idle-time argument for XCLAIM")
    ids = _ids_in(words, 5)
    claim = _claim_options(store, words, 5 + len(ids))

    if claim.last_id > group.last_id:
        group.last_id = claim.last_id
        value.record_change(words[2], claim.last_id)
    note_attempt(value, group, words[3], store)

    found: list[Any] = []
    for entry_id in ids:
        entry, known = value.entry(entry_id, keeps_raw=True), group.deliveries.get(entry_id)
        if entry is None:
            group.settle(entry_id)
        elif known is None and not claim.forces:
            continue
        elif known is None or idle_ms <= 0 or store.now_ms - known.time_ms >= idle_ms:
            count = claim.deliveries
            if count == UNKNOWN:
                count = (1 if known is None else known.count) + (not claim.just_ids)
            consumer = consumer_of(value, group, words[3], store, is_active=True)
            group.deliver(entry_id, consumer, claim.time_ms, count)
            found.append(shown_id(entry_id) if claim.just_ids else shown(entry))
        value.record_change(words[3], entry_id)
    return found


@COMMANDS.write(
    "XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]",
    "6.2.0",
    "Claims entries that have been pending for too long.",
    level=2,
    grows=False,
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.new_consumers,
)
def do_xautoclaim(context: Context, words: Words) -> list[object]:
    store = context.store
    idle_ms = integer(words[4], "Invalid min-idle-time argument for XAUTOCLAIM")
    start, count, just_ids = read_start(words[5]), _CLAIMED, False
    at = 6
    while at < len(words):
        word = option(words[at])
        if word == "COUNT" and at + 1 < len(words):
            at += 1
            count = integer(words[at], "COUNT must be > 0")
            if not 0 < count <= INT64_MAX // 16:
                raise CommandError("COUNT must be > 0")
        elif word == "JUSTID":
            just_ids = True
        else:
            raise syntax_error()
        at += 1

    value = stream(store.find_for_write(words[1]))
    group = group_of(value, words[2])
    if value is None or group is None:
        raise no_group(words[1], words[2])
    note_attempt(value, group, words[3], store)

    found: list[Any] = []
    gone: list[str] = []
    next_id = 0
    for scanned, entry_id in enumerate(
        group.pending.between(start, None, count * _SCAN_FACTOR + 1)
    ):
        if scanned == count * _SCAN_FACTOR or len(found) + len(gone) == count:
            next_id = entry_id
            break
        entry, known = value.entry(entry_id, keeps_raw=True), group.deliveries[entry_id]
        if entry is None:
            group.settle(entry_id)
            gone.append(shown_id(entry_id))
        elif idle_ms <= 0 or store.now_ms - known.time_ms >= idle_ms:
            consumer = consumer_of(value, group, words[3], store, is_active=True)
            group.deliver(entry_id, consumer, store.now_ms, known.count + (not just_ids))
            found.append(shown_id(entry_id) if just_ids else shown(entry))
        else:
            continue
        value.record_change(words[3], entry_id)
    return [shown_id(next_id), found, gone]
