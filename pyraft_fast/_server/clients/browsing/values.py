"""Describes a stored value in a line of text, at a cost that does not depend on its size.

Secrets are recognized by their names, as for a machine's items: a field called `password` is
hidden, and a text is cut where it reaches `"password":`. Names themselves are shown.
"""

import json
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Set, Sized
from itertools import islice
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.data.keys import type_name
from pyraft_fast._commands.data.strings import find_string
from pyraft_fast._native._keyspace import StringView
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._scalars import is_tagged_scalar, scalar_text
from pyraft_fast._native._streams import shown_id
from pyraft_fast._output.escapes import escaped
from pyraft_fast._output.redaction import REDACTED, SECRET_NAME, without_secret_values
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.types import ExpiringHash, SortedSet, Stream

LENGTH_MAX: Final = 160  # characters of a key, or of the start of a value
ELEMENTS_MAX: Final = 40  # that are looked at in one collection; no line has room for more
DEPTH_MAX: Final = 8  # of a handler's nested containers
MORE: Final = "…"


class Description(NamedTuple):
    """A value's type as TYPE names it, its size, and how it starts."""

    type: str
    size: int | None  # bytes of a string, and elements of a collection
    start: str


def describe(store: Store, key: Key) -> Description:
    """Describe the live value at `key`. Call it in a read."""
    if store.kind(key) in (str, bytes):
        view = find_string(store, key)  # `find` would decode all of a packed string
        return Description("string", view.size, _line([_text_of(_start_of(view))]))

    value = store.find(key)
    kind = type_name(value)
    if kind == "string":  # a number, for example
        return Description(kind, find_string(store, key).size, _line([_text_of(value)]))
    size = len(value) if isinstance(value, Sized) else None
    if isinstance(value, ExpiringHash):
        size = len(value) - store.fields.count_due(value)
        first = islice(value.items(), ELEMENTS_MAX)
        value = {field: one for field, one in first if not store.fields.is_due(value, field)}
    return Description(kind, size, _line(_pieces(value, DEPTH_MAX)))


def name_of(word: object) -> str:
    """Return the name of a key or a field, with escapes. A long one is cut between two of them."""
    text = _beginning(word)
    return escaped(text[:LENGTH_MAX]) + (MORE if len(text) > LENGTH_MAX else "")


def _text_of(value: object) -> str:
    return escaped(without_secret_values(_beginning(value)))


def _beginning(word: object) -> str:
    """Return a name or a plain value as text, up to one character more than a line has."""
    if isinstance(word, bytes | RawText):
        word = _start_of(StringView(word))
    elif is_tagged_scalar(word):
        word = scalar_text(word)
    return str(word)[: LENGTH_MAX + 1]


def _start_of(view: StringView) -> str:
    # A character has at most 4 bytes in UTF-8, so this is more than a line.
    return view.part(0, 4 * (LENGTH_MAX + 1)).decode("utf-8", "surrogateescape")


def _line(pieces: Iterable[str]) -> str:
    """Join as many pieces as fit. The others are never produced."""
    line = ""
    for piece in pieces:
        line += piece
        if len(line) > LENGTH_MAX:
            return line[:LENGTH_MAX] + MORE
    return line


def _pieces(value: Any, depth: int) -> Iterator[str]:
    """Write a value much as JSON would, piece by piece."""
    if not depth:
        yield MORE
    elif isinstance(value, Stream):
        entries = value.behind(0, 3, keeps_raw=True)
        pairs = ((shown_id(entry[0]), _stream_fields(entry)) for entry in entries)
        yield from _pairs(pairs, len(value) > len(entries), depth)
    elif isinstance(value, SortedSet):
        yield from _pairs(value.slice(0, min(len(value), ELEMENTS_MAX)), False, depth)
    elif isinstance(value, Mapping):
        yield from _pairs(value.items(), False, depth)
    elif isinstance(value, list | tuple | deque | Set):
        yield "["
        for place, element in enumerate(value):
            yield ", " if place else ""
            yield from _pieces(element, depth - 1)
        yield "]"
    elif value is None or type(value) in (bool, int, float):
        yield json.dumps(value)
    else:
        yield _quoted(_text_of(value))


def _quoted(text: str) -> str:
    return '"' + text.replace('"', '\\"') + '"'


def _stream_fields(entry: Any) -> dict[str, object]:
    words = entry[1 : 1 + 2 * ELEMENTS_MAX]
    return dict(zip(map(_beginning, words[::2]), words[1::2], strict=False))


def _pairs(pairs: Iterable[tuple[Any, Any]], has_more: bool, depth: int) -> Iterator[str]:
    yield "{"
    for place, (field, value) in enumerate(pairs):
        name = name_of(field)
        yield f"{', ' if place else ''}{_quoted(name)}: "
        yield from [REDACTED] if SECRET_NAME.search(name) else _pieces(value, depth - 1)
    yield f", {MORE}}}" if has_more else "}"
