"""DUMP and RESTORE, in Redis' own format (`_rdb`), so that its tools can move keys both ways.

RESTORE puts the payload in the log, and every node decodes it to the same value. A handler's
record keeps its types between two of our clusters (`records`).
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from io import BytesIO
from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.keys import type_name
from pyraft_fast._commands.data.records import (
    RECORD,
    TypedValue,
    collection_kind,
    dump_record,
    record_of,
    restore_record,
    stored_value,
)
from pyraft_fast._commands.data.strings import is_string, shown
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import StringView
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._rdb.files import Entry, Key, RdbLibrary
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.payload import dump_value, refuse_unlisted, seal, sealed_pieces
from pyraft_fast._rdb.values import (
    HASH,
    LIST,
    SET,
    SORTED_SET,
    STREAM,
    STRING,
    Value,
)
from pyraft_fast._rdb.writer import write_stream, write_texts
from pyraft_fast._store import codes, rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.stream_codes import freeze_head
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
    TreeNode,
)
from pyraft_fast._store.words import Words, integer, option, raw, syntax_error
from pyraft_fast.errors import BadPayload, BusyKey, CommandError, WrongType
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Status

COMMANDS: Final = Commands("generic")

CODES: Final = {
    STRING: codes.PLAIN, LIST: codes.LIST, HASH: codes.HASH, SET: codes.SET,
    SORTED_SET: codes.SORTED_SET, STREAM: codes.STREAM,
}  # fmt: skip
STEP_BYTES: Final = 1 << 20
FREQUENCY_MAX: Final = 255


def value_of(code: int, plain: Any, shift_ms: int = 0) -> Value:
    """Convert the result of `codes.freeze` to an RDB value. Raises CommandError."""
    try:
        if code == codes.HASH:
            return HASH, dict(zip(map(shown, plain), map(shown, plain.values()), strict=True))
        if code == codes.EXPIRING_HASH:
            return HASH, _expiring_fields(plain, shift_ms)
        if code in (codes.LIST, codes.SET) or (isinstance(plain, list) and code == codes.PLAIN):
            return SET if code == codes.SET else LIST, list(map(shown, plain))
        if code == codes.PLAIN:
            return STRING, shown(plain)
    except WrongType:
        raise CommandError("it holds what only programs of this node can read") from None
    if code == codes.SORTED_SET:
        return SORTED_SET, plain
    if code == codes.STREAM:
        return STREAM, plain
    raise CommandError("it is of a type that Redis does not have")


def _without_tags(code: int, plain: Any) -> tuple[int, Any]:
    """Give a tagged value the code of its Redis type, so that `value_of` can try its elements.

    A hash is tagged if it holds a single Decimal, for example. Redis can have that as text.
    """
    if code != codes.TAGGED or not entry_allows(rules.TAGGED_SCALARS):
        return code, plain
    value = codes.thaw(code, plain)
    if type(value) is ExpiringHash:
        return codes.EXPIRING_HASH, value.flat()
    if (kind := collection_kind(value)) is not None:
        return CODES[kind], value if kind == HASH else list(value)
    return (codes.PLAIN, value) if is_string(value) else (code, plain)


def _expiring_fields(flat: list[Any], shift_ms: int) -> dict[str, str]:
    names = list(map(shown, flat[::3]))
    pairs = zip(names, map(shown, flat[1::3]), strict=True)
    deadlines = zip(names, flat[2::3], strict=True)
    ends_ms = {
        name: _by_the_wall(deadline, shift_ms)
        for name, deadline in deadlines
        if deadline is not None
    }
    return ExpiringFields(pairs, ends_ms) if ends_ms else dict(pairs)


def _by_the_wall(deadline: int, shift_ms: int) -> int:
    return deadline + shift_ms if deadline >= 0 else -deadline


def frozen(value: Value) -> tuple[int, Any]:
    """The inverse of `value_of`."""
    kind, plain = value
    if not isinstance(plain, ExpiringFields):
        return CODES[kind], codes.with_raw_texts(CODES[kind], plain)
    deadlines = {field: -end_ms for field, end_ms in plain.ends_ms.items()}
    triples = ((field, text, deadlines.get(field)) for field, text in plain.items())
    flat = [part for triple in triples for part in triple]
    return codes.EXPIRING_HASH, codes.with_raw_texts(codes.EXPIRING_HASH, flat)


def rdb_entries(
    items: Iterable[Any],
    shift_ms: int,
    has_key: Callable[[int, str], bool] = lambda *_: False,
    keeps_records: bool = False,
) -> Iterator[Entry]:
    """Convert a snapshot's keys and function libraries to RDB entries with wall-clock times.

    A key that Redis cannot hold has its `trouble` set. Other state, such as users, is skipped.
    A handler's key 7 becomes "7", unless `has_key(database, "7")` says that this name is taken.
    With `keeps_records`, a value that Redis' format would change has the kind RECORD, and a key
    such as 7 has `trouble`, since its handler would not find it under the new name.
    """
    database: int | str = 0
    for key, code, plain, deadline in items:
        if code == codes.DATABASE:
            database = key
        elif code == codes.LIBRARY:
            yield RdbLibrary(plain[0])
        elif isinstance(database, int) and code != codes.ABSENT and code not in codes.KEYLESS:
            if deadline is not None:
                deadline = _by_the_wall(deadline, shift_ms)
            if code == codes.STREAM:
                codes.shift_clock(code, plain, shift_ms)
            try:
                if not isinstance(key, str) and keeps_records:
                    raise CommandError(f"only `restore` keeps a name of type {type(key).__name__}")
                if not isinstance(key, str) and has_key(database, str(key)):
                    raise CommandError(
                        f"its name is of type {type(key).__name__}, and another key has it as text"
                    )
                if keeps_records and (record := record_of(code, plain, shift_ms)):
                    yield Key(database, str(key), deadline, (RECORD, record), "")
                    continue
                if isinstance(plain, (list, dict)) and not plain:
                    raise CommandError("it is empty, and Redis has no empty collections")
                untagged = _without_tags(code, plain)
                value = value_of(*untagged, shift_ms)
                if _has_colliding_names(*untagged):
                    raise CommandError("two of its fields or members differ only in type")
                yield Key(database, str(key), deadline, value, "")
            except CommandError as error:
                yield Key(database, str(key), deadline, (STRING, ""), str(error))


def _has_colliding_names(code: int, plain: Any) -> bool:
    """Whether two fields or members become the same text, as a handler's 7 and "7" do."""
    if code not in (codes.HASH, codes.EXPIRING_HASH, codes.SET):
        return False
    names = plain[::3] if code == codes.EXPIRING_HASH else plain
    return len(set(map(type, names))) > 1 and len(set(map(shown, names))) < len(names)


def _is_long(store: Store, words: Words) -> bool:
    """Whether this DUMP should run in steps; see `_server.clients.features.long_reads`."""
    value = dict.get(store.data, words[1])
    return type(value) is Stream and value.entries.size > thresholds.dumped_stream_entries_max


@COMMANDS.read(
    "DUMP key",
    "2.6.0",
    "Returns a value as a payload for RESTORE.",
    complexity=LINEAR,
    price=costs.all_elements(40),
    is_long=_is_long,
)
def do_dump(context: Context, words: Words) -> bytes | Future | None:
    store = context.store
    value = store.find(words[1])
    if value is None:
        return None
    if type(value) is Stream:
        if store.background_jobs.may_answer:
            return _dump_in_steps(store, value)
        return seal(write_stream(freeze_head(value), value.entries, store.shift_ms))
    if type(value) is SortedSet:
        return dump_value((SORTED_SET, value.flat(0, len(value))))
    if (pieces := _pieces_of_texts(value)) is not None:
        return seal(pieces)
    try:
        return _dump(store, value)
    except CommandError as error:
        raise CommandError(f"this {type_name(value)} cannot be dumped: {error}") from None


def _pieces_of_texts(value: Any) -> list[bytes] | None:
    """Encode a value that has only texts, as clients' values do. Returns None for any other."""
    kind = type(value)
    if kind is str:
        return write_texts(STRING, (value,))
    if kind is dict and value:
        return write_texts(HASH, value)
    if kind is RedisSet and value.items:
        return write_texts(SET, value.items)
    if (kind is RedisList or kind is LongList) and value:
        return write_texts(LIST, value.between(0, len(value)))
    return None


def _dump(store: Store, value: object) -> bytes:
    keeps_records = store.level >= rules.TYPED_RECORDS
    if isinstance(value, TreeNode) and not keeps_records:
        raise CommandError("Redis has no trees")
    code, plain = codes.freeze(value)
    record = record_of(code, plain, store.shift_ms) if keeps_records else None
    if record is None:
        return dump_value(value_of(code, plain, store.shift_ms), store.shift_ms)
    flat = None
    if plain not in ([], {}):  # Redis has no empty collections
        with suppress(CommandError):  # nor nested ones
            flat = value_of(*_without_tags(code, plain), store.shift_ms)
    return dump_record(record, flat)


def _dump_in_steps(store: Store, stream: Stream) -> Future:
    pieces = sealed_pieces(write_stream(freeze_head(stream), stream.entries.copy(), store.shift_ms))
    payload, answer = BytesIO(), Future()

    def step() -> bool:
        end = payload.tell() + STEP_BYTES
        for piece in pieces:
            payload.write(piece)
            if payload.tell() >= end:
                return True
        answer.set(payload.getvalue())
        return False

    store.background_jobs.add(step)
    return answer


RESTORE_WORDS: Final = (
    "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"
)


@COMMANDS.write(
    f"RESTORE-ASKING {RESTORE_WORDS}",
    "3.0.0",
    "As RESTORE; nodes of a cluster send it.",
    level=2,
    acl="keyspace write dangerous",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.all_elements(40),
    events=events.restored,
    values=slice(3, 4),
)
@COMMANDS.write(
    f"RESTORE {RESTORE_WORDS}",
    "2.6.0",
    "Sets a key from a payload of DUMP.",
    level=2,
    acl="keyspace write dangerous",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.all_elements(40),
    events=events.restored,
    values=slice(3, 4),
)
def do_restore(context: Context, words: Words) -> Status:
    store = context.store
    key = words[1]
    options = _options(words)
    if "REPLACE" not in options and store.find_for_write(key) is not None:
        raise BusyKey("Target key name already exists.")
    ttl_ms = integer(words[2])
    if ttl_ms < 0:
        raise CommandError("Invalid TTL value, must be >= 0")
    word = words[3]
    payload = bytes(StringView(word)) if type(word) is RawText else raw(str(word))
    try:
        value = _restored(store, key, payload)
    except BadPayload:
        raise CommandError("Bad data format") from None
    deadline = -ttl_ms if "ABSTTL" in options else store.now_ms + ttl_ms
    if ttl_ms and store.is_due(deadline):
        store.delete(key)
        return Status("OK")
    store.put_whole(key, value, deadline if ttl_ms else None)
    return Status("OK")


def _restored(store: Store, key: str, payload: bytes) -> object:
    """The value that a payload gives a key. Raises CommandError."""
    if store.level < rules.ANY_RDB_VERSION:
        refuse_unlisted(payload)
    is_legacy = store.level < rules.LATER_RDB_FORMS
    record = restore_record(payload, is_legacy) if store.level >= rules.TYPED_RECORDS else None
    if record is None:
        return codes.thaw(*frozen(store.behaviour.value_in(payload, store.shift_ms, is_legacy)))
    if record.continues:
        return _continued(store, store.find_for_write(key), record)
    return stored_value(record)


def _continued(store: Store, value: Any, piece: TypedValue) -> object:
    kind = collection_kind(piece.value)
    if kind is None or kind != collection_kind(value):
        raise CommandError("the payload continues a collection that this key does not hold")
    if kind == LIST:
        value.extend(piece.value)
    else:
        value.update(piece.value)
    return value


def _options(words: Words) -> set[str]:
    """Return the names of RESTORE's options. IDLETIME and FREQ are validated, then ignored."""
    found: set[str] = set()
    at = 4
    while at < len(words):
        name = option(words[at])
        other = {"IDLETIME": "FREQ", "FREQ": "IDLETIME"}.get(name, "")
        if other and at + 1 < len(words) and other not in found:
            at += 1
            value = integer(words[at])
            if name == "IDLETIME" and value < 0:
                raise CommandError("Invalid IDLETIME value, must be >= 0")
            if name == "FREQ" and not 0 <= value <= FREQUENCY_MAX:
                raise CommandError("Invalid FREQ value, must be >= 0 and <= 255")
        elif name not in ("REPLACE", "ABSTTL"):
            raise syntax_error()
        found.add(name)
        at += 1
    return found
