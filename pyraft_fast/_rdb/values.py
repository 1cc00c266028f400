"""Decodes values in the RDB encodings that Redis has used since version 2."""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.packed import intset, ziplist, zipmap
from pyraft_fast._rdb.reader import RdbReader, valid_score
from pyraft_fast._rdb.streams import read_stream
from pyraft_fast.errors import BadPayload

STRING: Final = "string"
LIST: Final = "list"
SET: Final = "set"
SORTED_SET: Final = "zset"
HASH: Final = "hash"
STREAM: Final = "stream"
PLAIN_NODE, PACKED_NODE = 1, 2  # a quicklist node holds one long string, or a listpack
MODULE: Final = "it has a module's data type"

EXPIRING_FORMS: Final = (22, 24, 25)  # hashes that have fields with deadlines
LEGACY_FORM_MAX: Final = 32  # the last type that release 0.11 knows

Value = tuple[str, Any]  # its type, as TYPE names it, and its plain form


def read_value(reader: RdbReader, form: int, shift_ms: int = 0) -> Value:
    """Read the value that follows the type byte `form`.

    `shift_ms` is how far the wall clock is ahead of the log's clock, which streams use. An
    unsupported value is skipped, and the reader's `trouble` says why. Raises BadPayload.
    """
    if form in _STREAMS:
        return STREAM, read_stream(reader, _STREAMS[form], shift_ms)
    known = _FORMS.get(form)
    if known is None or (reader.is_legacy and form > LEGACY_FORM_MAX):
        raise BadPayload(f"a value has the unknown type {form}")
    kind, read = known
    plain = read(reader)
    if form in EXPIRING_FORMS:
        plain = _with_deadlines(reader, plain)
    elif kind in (SET, SORTED_SET, HASH):
        plain = _unlike(reader, kind, plain)
    if not plain and kind != STRING:
        reader.mark_unsupported("it is empty")
    return kind, plain


def _unlike(reader: RdbReader, kind: str, flat: list[Any]) -> Any:
    """Check for duplicate members or fields, and turn a hash into a dict."""
    members = flat if kind == SET else flat[::2]
    together = dict(zip(members, flat if kind == SET else flat[1::2], strict=True))
    if len(together) != len(members):
        reader.mark_unsupported("it has a member twice")
    return together if kind == HASH else flat


def _text(reader: RdbReader) -> str:
    return reader.text()


def _texts(reader: RdbReader) -> list[str]:
    return reader.texts(reader.length())


def _pairs(reader: RdbReader) -> list[str]:
    return reader.texts(2 * reader.length())


def _with_shown_scores(reader: RdbReader) -> list[Any]:
    flat: list[Any] = []
    for _ in range(reader.length()):
        member = reader.text()
        flat += (member, valid_score(_shown_score(reader)))
    return flat


def _shown_score(reader: RdbReader) -> float:
    """Read a score stored as text. Three special lengths stand for NaN, inf and -inf."""
    size = reader.byte()
    if size >= 0xFD:
        return (float("nan"), float("inf"), float("-inf"))[size - 0xFD]
    return _number(reader.take(size).decode("latin-1"))


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise BadPayload("a score is not a number") from None


def _nodes(reader: RdbReader) -> list[str]:
    found: list[str] = []
    for _ in range(reader.length()):
        found += ziplist(reader.blob())
    return found


def _marked_nodes(reader: RdbReader) -> list[str]:
    found: list[str] = []
    for _ in range(reader.length()):
        kind = reader.length()
        if kind == PLAIN_NODE:
            found.append(reader.text())
        elif kind == PACKED_NODE:
            found += reader.listpack()
        else:
            raise BadPayload("a list has an unknown part")
    return found


def _even(flat: list[str]) -> list[str]:
    if len(flat) % 2:
        raise BadPayload("a value is missing")
    return flat


def _packed_scores(flat: list[str]) -> list[Any]:
    mixed: list[Any] = _even(flat)
    mixed[1::2] = [valid_score(_number(score)) for score in flat[1::2]]
    return mixed


def _with_deadlines(reader: RdbReader, flat: list[Any]) -> Any:
    """Make a hash of fields, values and deadlines, where None stands for no deadline."""
    fields = _unlike(reader, HASH, [part for at, part in enumerate(flat) if at % 3 < 2])
    ends_ms = {flat[at - 2]: flat[at] for at in range(2, len(flat), 3) if flat[at] is not None}
    return ExpiringFields(fields.items(), ends_ms) if ends_ms else fields


def _hash_of_valkey(reader: RdbReader) -> list[Any]:
    """Read each field with its value and deadline (-1 for none)."""
    flat: list[Any] = []
    for _ in range(reader.length()):
        flat += (reader.text(), reader.text())
        end_ms = reader.number(8)
        flat.append(None if end_ms == -1 else end_ms)
    return flat


def _ending_hash(reader: RdbReader) -> list[Any]:
    """Read the earliest deadline, then each field's distance from it plus 1, name and value."""
    first_ms = reader.number(8)
    flat: list[Any] = []
    for _ in range(reader.length()):
        later_ms = reader.length()
        flat += (reader.text(), reader.text(), first_ms + later_ms - 1 if later_ms else None)
    return flat


def _packed_ending_hash(reader: RdbReader) -> list[Any]:
    """Read the earliest deadline, then a listpack of field, value and deadline (0 for none)."""
    reader.take(8)
    flat: list[Any] = reader.listpack()
    if len(flat) % 3:
        raise BadPayload("a value is missing")
    try:
        flat[2::3] = [int(end_ms) or None for end_ms in flat[2::3]]
    except ValueError:
        raise BadPayload("a field's deadline is not a number") from None
    return flat


def _inline_fields(reader: RdbReader) -> list[str]:
    """Read the field names of a template hash in a DUMP payload."""
    return _texts(reader) if reader.length() else reader.listpack()


def _template(reader: RdbReader, number: str) -> list[str]:
    if number not in reader.templates:
        raise BadPayload("a hash refers to an unknown template")
    return reader.templates[number]


def _template_hash(reader: RdbReader, fields: list[str]) -> list[str]:
    """Read one value for each field of a template."""
    return [word for field in fields for word in (field, reader.text())]


def _packed_template_hash(reader: RdbReader, fields: list[str] | None) -> list[str]:
    """Read a listpack with a template id and the values. Without `fields`, look up that id."""
    parts = reader.listpack()
    if not parts:
        return []
    names = _template(reader, parts[0]) if fields is None else fields
    if len(parts) != len(names) + 1:
        raise BadPayload("a hash does not match its template")
    return [word for at, name in enumerate(names) for word in (name, parts[at + 1])]


def read_template(reader: RdbReader) -> None:
    """Read a hash template, which later keys in the file refer to."""
    number = str(reader.length())
    reader.templates[number] = _texts(reader)


def _array(reader: RdbReader) -> str:
    """Skip an array: a count, an optional cursor, then each element's index, tag and value."""
    reader.mark_unsupported("it is an array, a type that is not supported")
    count = reader.length()
    if reader.length():
        reader.length()
    for _ in range(count):
        reader.length()
        if reader.length() in (1, 2):  # an integer or a double
            reader.take(8)
        else:
            reader.blob()
    return ""


def _bitmap(reader: RdbReader) -> str:
    """Skip a compressed bitmap: its length in bytes, then its Roaring encoding."""
    reader.mark_unsupported("it is a compressed bitmap, a type that is not supported")
    reader.length()
    reader.blob()
    return ""


def _expiring_set(reader: RdbReader, is_packed: bool) -> str:
    """Skip the earliest deadline, then a listpack, or else each member's deadline and name."""
    reader.mark_unsupported("it is a set whose members expire, which is not supported")
    reader.take(8)
    if is_packed:
        reader.blob()
    else:
        for _ in range(reader.length()):
            reader.length()
            reader.blob()
    return ""


def _rate_limiter(reader: RdbReader) -> str:
    """Skip the one time that GCRA stores."""
    reader.mark_unsupported("it is a rate limiter, a type that is not supported")
    reader.length()
    return ""


def _module(reader: RdbReader) -> str:
    skip_module(reader)
    reader.mark_unsupported(MODULE)
    return ""


def skip_module(reader: RdbReader) -> None:
    """Skip a module's data: its id, then a sequence of self-describing parts."""
    reader.length()
    _skip_module_parts(reader)


def skip_key_metadata(reader: RdbReader) -> None:
    """Skip the metadata that modules have attached to the next key."""
    for _ in range(reader.length()):
        reader.take(4)
        _skip_module_parts(reader)


def _skip_module_parts(reader: RdbReader) -> None:
    while part := reader.length():
        if part in (1, 2):
            reader.length()
        elif part in (3, 4):
            reader.take(4 if part == 3 else 8)
        elif part == 5:
            reader.blob()
        else:
            raise BadPayload("a module's data are malformed")


_STREAMS: Final = {15: 1, 19: 2, 21: 3, 26: 4, 27: 5}  # stream version by type byte
_FORMS: Final[dict[int, tuple[str, Callable[[RdbReader], Any]]]] = {
    0: (STRING, _text),
    1: (LIST, _texts),
    2: (SET, _texts),
    3: (SORTED_SET, _with_shown_scores),
    4: (HASH, _pairs),
    5: (SORTED_SET, lambda reader: reader.texts(reader.length(), has_scores=True)),
    7: (STRING, _module),
    9: (HASH, lambda reader: zipmap(reader.blob())),
    10: (LIST, lambda reader: ziplist(reader.blob())),
    11: (SET, lambda reader: intset(reader.blob())),
    12: (SORTED_SET, lambda reader: _packed_scores(ziplist(reader.blob()))),
    13: (HASH, lambda reader: _even(ziplist(reader.blob()))),
    14: (LIST, _nodes),
    16: (HASH, lambda reader: _even(reader.listpack())),
    17: (SORTED_SET, lambda reader: _packed_scores(reader.listpack())),
    18: (LIST, _marked_nodes),
    20: (SET, lambda reader: reader.listpack()),
    22: (HASH, _hash_of_valkey),  # Valkey 9; no Redis release writes this type
    24: (HASH, _ending_hash),  # 24 and 25: Redis 7.4
    25: (HASH, _packed_ending_hash),
    28: (STRING, _array),  # Redis 8.8
    # Redis 8.10: 29 and 31 occur in DUMP payloads, 30 and 32 in files.
    29: (HASH, lambda reader: _packed_template_hash(reader, _inline_fields(reader))),
    30: (HASH, lambda reader: _packed_template_hash(reader, None)),
    31: (HASH, lambda reader: _template_hash(reader, _inline_fields(reader))),
    32: (HASH, lambda reader: _template_hash(reader, _template(reader, str(reader.length())))),
    33: (STRING, _bitmap),  # 33 to 36: Redis 8.12
    34: (STRING, lambda reader: _expiring_set(reader, is_packed=True)),
    35: (STRING, lambda reader: _expiring_set(reader, is_packed=False)),
    36: (STRING, _rate_limiter),
}
