"""Turns a machine's stored data into the values that people see, by the types in its catalog.

Stored data have tags, former names of fields, removed fields, and secrets in the clear. A `Reader`
knows the type at one path, and leaves all of those out. It takes a whole list of values at once,
since most of the work can then be done by C.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from itertools import chain, islice
from types import NoneType
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgspec

from pyraft_fast._output.redaction import MASK
from pyraft_fast._tools.data.stored_machines import in_order
from pyraft_fast.machines._values.codecs import GIVEN, TAG
from pyraft_fast.machines._values.data.plain import decode, to_json
from pyraft_fast.machines._values.special_codecs.rare_codecs import MAXLEN
from pyraft_fast.machines._values.special_codecs.two_formats import is_marked
from pyraft_fast.machines._versions.catalog.history import Mark
from pyraft_fast.machines._versions.schemas.alignment import CUSTOM, OPTIONAL, References, Type
from pyraft_fast.machines._versions.schemas.labels import Labels
from pyraft_fast.protocol._zoned_times import read_zoned

# The name of a compound alternative has its kind, and its tag if the union needs one.
COMPOUND: Final = re.compile(
    r"(record|enclosing record \d+|tuple|list|set|deque|dict)(?: (.+))?", re.DOTALL
)
# A record's part has a field's stored name, behind its position if the record is an array.
FIELD: Final = re.compile(r"(?:\[(\d+)\])?\.(.*?)\??", re.DOTALL)
EXTRAS: Final = ".*"  # the part of a TypedDict with extra items
# The types that are stored as text.
PARSED: Final[dict[str, type]] = {
    cls.__name__: cls for cls in (Decimal, datetime, date, time, timedelta, UUID)
}
SCALARS: Final[dict[str, type]] = {
    **{cls.__name__: cls for cls in (int, float, bool, str, bytes)},
    **dict.fromkeys(("True", "False"), bool),
    **dict.fromkeys(("bytearray", "memoryview"), bytes),
    **PARSED,
    "None": NoneType,
    CUSTOM: str,
}

type Read = Callable[[list[Any]], list[Any]]


class Facts(NamedTuple):
    """The catalog's facts about one field of a machine, beside its type. Paths are labels."""

    labels: Labels
    marks: dict[str, Mark]
    first_defaults: dict[str, bytes]
    order_at: Callable[[str], list[str]]  # the stored names of a record's fields, if it is known


class Field(NamedTuple):
    """A field of a record. `default` stands in while older items still lack it."""

    name: str
    stored_name: str
    reader: Reader
    default: Any


class Container(NamedTuple):
    """A list with its elements, a dict with its keys and values, or a tuple with its parts."""

    cls: type
    parts: list[Reader]


class Record:
    """The fields of a record class at one path."""

    def __init__(self, parts: Type, path: str, context: ReaderContext) -> None:
        context.records[id(parts)] = self  # before its fields, which may refer to it
        facts = context.facts
        names = {stored: name for name, stored in facts.labels.get(path, {}).items()}
        self.fields: list[Field] = []
        self._start = int(facts.marks.get(path) is Mark.TAG_FIRST)
        self._extras: Reader | None = None
        if EXTRAS + OPTIONAL in parts or facts.marks.get(path) is Mark.OPEN:
            self._extras = Reader(parts.get(EXTRAS + OPTIONAL, {"Any": {}}), path + EXTRAS, context)

        matches = [found for part in parts if (found := FIELD.fullmatch(part)) and found[2] != "*"]
        matches.sort(key=lambda found: int(found[1] or 0))
        self.is_array = any(found[1] for found in matches)
        types = {found[2]: parts[found[0]] for found in matches}
        for stored in in_order(types, facts.order_at(path)):
            first = facts.first_defaults.get(f"{path}.{stored}")
            reader = Reader(types[stored], f"{path}.{stored}", context)
            self.fields.append(
                Field(names.get(stored, stored), stored, reader, first and decode(first))
            )
        self._stored_names = types.keys()

    @property
    def is_open(self) -> bool:
        return self._extras is not None

    def has_tag(self, data: Any, tag: str) -> bool:
        """Whether data name this class. A msgspec struct chooses the key for that by itself."""
        if self.is_array:
            return bool(data) and str(data[0]) == tag
        if TAG in data:
            return bool(data[TAG] == tag)
        return any(str(data[key]) == tag for key in data.keys() - self._stored_names)

    def columns(self, rows: list[Any], is_tagged: bool) -> dict[str, list[Any]]:
        """The values of each field."""
        if self.is_array:
            names, start = [field.stored_name for field in self.fields], self._start or is_tagged
            rows = [dict(zip(names, row[start:], strict=False)) for row in rows]
        return {
            name: reader.read([row.get(stored_name, default) for row in rows])
            for name, stored_name, reader, default in self.fields
        }

    def extras(self, rows: list[Any]) -> list[dict[str, Any]]:
        """The undeclared fields of each row, if the class takes any."""
        if self._extras is None:
            return [{} for _ in rows]
        known = {*self._stored_names, GIVEN, TAG}
        extras = [{key: row[key] for key in row if key not in known} for row in rows]
        return _read_dicts(list, self._extras.read, extras)

    def read(self, tag: str | None, rows: list[Any]) -> list[Any]:
        """Return each row as a dict."""
        records = [{} if tag is None else {TAG: tag} for _ in rows]
        for name, column in self.columns(rows, tag is not None).items():
            for record, value in zip(records, column, strict=True):
                record[name] = value
        return [*map(dict.__or__, records, self.extras(rows))] if self.is_open else records


class ReaderContext:
    """The parts that the readers of one type share."""

    def __init__(self, described: Type, facts: Facts) -> None:
        self.facts = facts
        self.references = References(described)
        self.records: dict[int, Record] = {}  # by the id of their parts

    def read_untyped(self, values: list[Any]) -> list[Any]:
        """Read containers whose type we cannot see, as when a newer release has stored them."""
        if Mark.SECRET in self.facts.marks.values():
            return [MASK] * len(values)
        return values


class Reader:
    """Reads the values at one path. `scalars` names the alternatives that have no parts."""

    def __init__(self, described: Type, path: str, context: ReaderContext) -> None:
        self._context = context
        self.is_secret = context.facts.marks.get(path) is Mark.SECRET
        self.scalars: set[str] = set()
        self.containers: list[Container] = []
        self._records: list[tuple[Type, str | None]] = []  # with their tags
        self._tagged: dict[str, Read] = {}  # for pairs of a tag and a value
        self._by_class: dict[type, Read] = {}
        self._inner: Reader | None = None  # for a type with two formats, such as `Iterable`
        for name, parts in described.items():
            self._add(name, parts, path)

        if parsed := [cls for name, cls in PARSED.items() if name in self.scalars]:
            self._by_class[str] = partial(_read_texts, parsed)

    def _add(self, name: str, parts: Type, path: str) -> None:
        context = self._context
        if name == CUSTOM and "" in parts:
            self._inner = Reader(parts[""], path, context)
            self.containers += self._inner.containers
            return
        if not (compound := COMPOUND.fullmatch(name)):
            self.scalars.add(name.removeprefix("NewType of "))
            return

        kind, tag = compound.groups()
        path += "" if tag is None else f"({tag})"
        if "record" in kind:
            if context.references.follow(parts) is parts:
                Record(parts, path, context)
            self._records.append((parts, tag))
            return
        by_part = {part: Reader(inner, path + part, context) for part, inner in parts.items()}
        if kind == "dict":
            keys, values = by_part[".keys()"], by_part["[]"]
            self.containers.append(Container(dict, [keys, values]))
            self._by_class[dict] = partial(_read_dicts, keys.read, values.read)
        elif tag is not None:
            self.containers.append(Container(object, []))
            self._tagged[tag] = partial(_read_tagged, by_part["[1]"].read)
            self.scalars.add(name)  # once the tag is off, its value may be of any kind
        elif kind == "tuple":
            readers = [by_part[f"[{at}]"] for at in range(len(parts))]
            self.containers.append(Container(tuple, readers))
            self._by_class[list] = partial(_read_tuples, [reader.read for reader in readers])
        else:
            self.containers.append(Container(list, [by_part["[]"]]))
            self._by_class[list] = partial(_read_lists, by_part["[]"].read, kind == "deque")

    @property
    def records(self) -> list[tuple[Record, str | None]]:
        """Its record classes with their tags. Ask only when the whole type has its readers."""
        context = self._context
        found = [(context.references.follow(parts), tag) for parts, tag in self._records]
        return [(context.records[id(parts)], tag) for parts, tag in found if parts is not None]

    @property
    def is_scalar(self) -> bool:
        return not (self.containers or self._records)

    @property
    def scalar_classes(self) -> set[type]:
        """The classes of the scalars that `read` returns. `object` stands for any other value."""
        return {str} if self.is_secret else {*map(_class_of, self.scalars)} - {NoneType}

    def read(self, values: list[Any]) -> list[Any]:
        """Return the values that these data stand for. The argument may be returned as it is."""
        if self.is_secret:
            return [None if value is None else MASK for value in values]
        if self._inner is not None:
            return self._inner.read([data[1] if is_marked(data) else data for data in values])
        classes = {*map(type, values)}
        if len(classes) == 1 and not (self._tagged or self._records):
            return self._read_for(classes.pop())(values)

        positions: dict[Any, list[int]] = defaultdict(list)
        records = self.records
        for at, data in enumerate(values):
            positions[self._alternative_of(data, records)].append(at)
        shown = [*values]
        for alternative, places in positions.items():
            read = self._read_for(alternative)([values[at] for at in places])
            for at, value in zip(places, read, strict=True):
                shown[at] = value
        return shown

    def _alternative_of(self, data: Any, records: list[tuple[Record, str | None]]) -> Any:
        """Return one of `records`, a key of `_tagged`, or else the class of the data."""
        cls = type(data)
        if cls is not dict and cls is not list and cls is not tuple:
            return cls
        is_array = cls is not dict
        if is_array and len(data) == 2 and type(data[0]) is str and data[0] in self._tagged:
            return data[0]
        for record, tag in records:
            if record.is_array == is_array and (tag is None or record.has_tag(data, tag)):
                return record, tag
        return cls

    def _read_for(self, alternative: Any) -> Read:
        if isinstance(alternative, tuple):
            return partial(alternative[0].read, alternative[1])
        if isinstance(alternative, str):
            return self._tagged[alternative]
        cls = list if alternative is tuple else alternative  # msgspec decodes a map's key so
        if cls in self._by_class:
            return self._by_class[cls]
        if cls not in (list, dict):
            return list
        return list if "Any" in self.scalars else self._context.read_untyped


def _class_of(name: str) -> type:
    """The class of a type such as "int", or of a value of an enum, which is named by its `repr`."""
    if name[:1] in "'\"":
        return str
    if name.lstrip("-")[:1].isdigit():
        return int if name.lstrip("-").isdigit() else float
    return SCALARS.get(name, object)


def key_text(key: Any) -> str:
    """Spell a dict's key as a key of a JSON object."""
    return key if type(key) is str else to_json(key).strip('"')


def regrouped(flat: list[Any], groups: Iterable[Any]) -> list[list[Any]]:
    """Cut a list into pieces as long as these groups."""
    items = iter(flat)
    return [[*islice(items, len(group))] for group in groups]


def _read_lists(read: Read, is_deque: bool, lists: list[Any]) -> list[Any]:
    if is_deque:  # one with a `maxlen` begins with that
        lists = [
            one[1:] if one and type(one[0]) is dict and MAXLEN in one[0] else one for one in lists
        ]
    return regrouped(read([*chain.from_iterable(lists)]), lists)


def _read_dicts(read_keys: Read, read_values: Read, dicts: list[Any]) -> list[Any]:
    keys = read_keys([*chain.from_iterable(dicts)])
    if not {dict, list, tuple}.isdisjoint(map(type, keys)):
        keys = [*map(key_text, keys)]
    values = read_values([value for one in dicts for value in one.values()])
    return [*map(_as_dict, regrouped([*zip(keys, values, strict=True)], dicts))]


def _as_dict(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    """Masked keys look alike, so we number them rather than lose their values."""
    if len(found := dict(pairs)) == len(pairs):
        return found
    return {f"{key_text(key)} {at}": value for at, (key, value) in enumerate(pairs, 1)}


def _read_tuples(reads: list[Read], tuples: list[Any]) -> list[Any]:
    columns = zip(reads, zip(*tuples, strict=False), strict=False)
    return [*zip(*(read([*column]) for read, column in columns), strict=True)] or tuples


def _read_tagged(read: Read, pairs: list[Any]) -> list[Any]:
    return read([data for _, data in pairs])


def _read_texts(classes: list[type], texts: list[str]) -> list[Any]:
    with suppress(msgspec.ValidationError):
        values: list[Any] = msgspec.convert(texts, list[classes[0]])  # type: ignore[valid-type]
        return values
    return [_parsed(classes, text) for text in texts]


def _parsed(classes: list[type], text: str) -> Any:
    for cls in classes:
        with suppress(ValueError, ArithmeticError, LookupError):
            if cls is datetime and text.endswith("]"):
                return read_zoned(text, needs_zone=False)
            return msgspec.convert(text, cls)
    return text  # it belongs to another alternative, such as an enum
