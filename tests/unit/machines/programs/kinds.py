"""Draws types, and values at their limits, as source text."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

OLD, NEW = "#1 ", "#2 "  # start a line that only the first or the second release has
PLAIN: Final = "#P"  # starts the part of a line that only the plain objects have


class Changes(NamedTuple):
    """What the second release does to records, besides adding a field."""

    renames: bool = False  # the first one calls `f0` `g0`
    requires: bool = False  # the new field has no default
    removes: bool = False  # the first one has a field `gone`


@dataclass(frozen=True)
class Kind:
    """A type. `form` names a simple type, a container or a style of record."""

    form: str
    text: str
    parts: tuple[Kind, ...] = ()
    grows: bool = False  # the second release adds a field to this record

    @property
    def shrinks(self) -> bool:
        """Whether the second release may also remove one."""
        return self.grows and self.form != "named"

    def walk(self) -> Iterator[Kind]:
        """This type, and all types in it."""
        yield self
        for part in self.parts:
            yield from part.walk()

    def has(self, *forms: str) -> bool:
        """Whether one of these forms occurs in it."""
        return any(kind.form in forms for kind in self.walk())


PARIS: Final = "tzinfo=ZoneInfo('Europe/Paris')"
SIMPLE: Final = {  # the annotation, and then the values
    "int": ["int", "0", "1", "-1", "2**53 + 1", "2**63 - 1", "-2**63"],
    "limited": ["Annotated[int, Meta(ge=0, le=9)]", "0", "9", "4"],
    "float": ["float", "-0.0", "1.0", "0.1", "5e-324", "1.7e308", "inf", "-inf", "nan"],
    "bool": ["bool", "True", "False"],
    "str": ["str", "''", "'1'", "'null'", "'2026-01-01'", r"'é\0😀'", "'x' * 300"],
    "bytes": ["bytes", "b''", "b'1'", r"b'\xff\0'", "b'x' * 300"],
    "decimal": ["Decimal", *(f"Decimal('{n}')" for n in ("0", "1.50", "-1E+30", "0." + "3" * 40))],
    "uuid": ["UUID", "UUID(int=0)", "UUID(int=7)", "UUID(int=2**128 - 1)"],
    "date": ["date", "date.min", "date.max", "date(2026, 1, 1)"],
    "time": ["time", "time.min", "time.max", "time(12, 30)"],
    "timedelta": ["timedelta", "timedelta(0)", "-timedelta.resolution", "timedelta(99999, 1, 1)"],
    "naive": ["datetime", "datetime.min", "datetime.max", "datetime(2026, 1, 1)"],
    "folded": ["datetime", "datetime(2026, 10, 25, 2, 30, fold=1)", "datetime(2026, 10, 25, 2)"],
    "offset": [
        "datetime", "datetime(1969, 12, 31, 23, 59, 59, 999999, UTC)",
        "datetime(2026, 1, 1, tzinfo=timezone(timedelta(minutes=330)))",
        "datetime(9999, 1, 1, tzinfo=timezone(-timedelta(hours=12)))",
    ],
    "zoned": [
        "datetime", f"datetime(2026, 7, 1, {PARIS})", f"datetime(2026, 10, 25, 2, 30, {PARIS})",
        f"datetime(2026, 10, 25, 2, 15, fold=1, {PARIS})", "datetime(2026, 1, 1, tzinfo=UTC)",
    ],
    "enum": ["Colour", "Colour.RED", "Colour.BLUE"],
    "numbered": ["Rank", "Rank.LOW", "Rank.HIGH"],
    "literal": ["Literal['on', 'off']", "'on'", "'off'"],
    "path": ["PurePosixPath", "PurePosixPath('/')", "PurePosixPath('a/é')"],
    "address": ["IPv4Address", "IPv4Address(0)", "IPv4Address(2**32 - 1)"],
    "rate": ["Rate", "Rate.LOW", "Rate.FULL"],
    "any": ["Any", "None", "True", "1.5", "'1'", "[1, {'a': [None]}]"],
}  # fmt: skip
# A key keeps only the offset of a named zone, and Any may hold a list.
KEYS: Final = [form for form in SIMPLE if form not in ("zoned", "folded", "any", "rate")]
SORTABLE: Final = [form for form in SIMPLE if form not in ("any", "rate")]
RECORDS: Final = {
    "dataclass": "@dataclass\nclass {}:",
    "slots": "@dataclass(slots=True)\nclass {}:",
    "frozen": "@dataclass(frozen=True)\nclass {}:",
    "hooked": "@dataclass\nclass {}(Hooked):",
    "model": "class {}(BaseModel):",
    "checked": "@pydantic.dataclasses.dataclass\nclass {}:",
    "attrs": "@attrs.define\nclass {}:",
    "struct": "class {}(Struct, rename='upper'):",
    "named": "class {}(NamedTuple):",
    "keyed": "class {}(TypedDict):",
    "extended": "class {}(typing_extensions.TypedDict):",
}
NEWER: Final = ("rate", "hooked", "OrderedDict", "iterable", "aliased")  # exact from level 9
PYDANTIC: Final = ("model", "checked")
KEYED: Final = ("keyed", "extended")
IMMUTABLE: Final = ("frozen", "named")
COLLECTIONS: Final = {
    "list": "list[{}]", "deque": "deque[{}]", "tuple": "tuple[{}, ...]", "pair": "tuple[{}, {}]",
    "set": "set[{}]", "frozenset": "frozenset[{}]", "dict": "dict[{}, {}]",
    "Counter": "Counter[{}]", "defaultdict": "defaultdict[{}, list[{}]]",
    "OrderedDict": "OrderedDict[{}, {}]", "iterable": "Iterable[{}]",
    "aliased": "Swapped[{1}, {0}]",
}  # fmt: skip


def collection(form: str, *parts: Kind) -> Kind:
    """A container of these types."""
    return Kind(form, COLLECTIONS[form].format(*(part.text for part in parts)), parts)


def union(*parts: Kind) -> Kind:
    """One of these types."""
    return Kind("union", f"Union[{', '.join(part.text for part in parts)}]", parts)


NONE: Final = Kind("none", "None")


class Kinds:
    """Draws the types of one program."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self._count = 0
        # Each program uses few simple types, so that these meet each other in unions and records.
        self._favourites = rng.sample([*SIMPLE], 5)

    def allowed(
        self, draw: Callable[[], Kind], is_unfit: Callable[[Kind], bool] = lambda _: False
    ) -> Kind:
        """The first type from `draw` that is possible."""
        while True:
            kind = draw()
            if not is_unfit(kind) and not any(map(_is_impossible, kind.walk())):
                return kind

    def simple(self, forms: list[str]) -> Kind:
        """One of these simple types."""
        form = self.rng.choice([*forms, *[one for one in self._favourites if one in forms] * 12])
        return Kind(form, SIMPLE[form][0])

    def key(self) -> Kind:
        """A type for keys and for the elements of sets."""
        first, second = self.simple(KEYS), self.simple(KEYS)
        return self.rng.choice([
            first, first, first, union(first, NONE), collection("pair", first, second),
            collection("frozenset", first), self.record("frozen", [first, second], grows=False),
        ])  # fmt: skip

    def record(self, form: str, parts: list[Kind], grows: bool = True) -> Kind:
        """A new class with the fields f0, f1 and so on."""
        self._count += 1
        grows = grows and form not in KEYED and self.rng.random() < 0.7
        return Kind(form, f"R{self._count}", tuple(parts), grows)

    def any(self, depth: int) -> Kind:
        """A type with up to `depth` levels of records and containers."""
        return self.allowed(lambda: self._any(depth))

    def _any(self, depth: int) -> Kind:
        rng, choice = self.rng, self.rng.random()
        if depth == 0 or choice < 0.15:
            return self.simple([*SIMPLE])
        if choice < 0.5:
            parts = [self.any(depth - 1) for _ in range(rng.randint(1, 3))]
            return self.record(rng.choice([*RECORDS, "dataclass", "model", "model"]), parts)
        if choice < 0.72:
            members = [self.any(rng.randrange(depth)) for _ in range(rng.randint(1, 2))]
            members += [NONE] * (len(members) == 1 or rng.random() < 0.3)
            flat = [
                one for kind in members for one in (kind.parts if kind.form == "union" else [kind])
            ]
            return union(*dict.fromkeys(flat))
        form = rng.choice([*COLLECTIONS, "list", "list", "dict"])
        if form in ("set", "frozenset", "Counter"):
            return collection(form, self.key())
        if form in ("dict", "defaultdict", "OrderedDict", "aliased"):
            return collection(form, self.key(), self.any(depth - 1))
        return collection(form, *(self.any(depth - 1) for _ in range(1 + (form == "pair"))))


def _is_impossible(kind: Kind) -> bool:
    """pydantic lacks some classes and makes iterators, and a union with Any is just Any."""
    if kind.form in PYDANTIC:
        return kind.has("attrs", "struct", "keyed", "iterable")
    return kind.form == "union" and any(part.form == "any" for part in kind.parts)


def declarations(changes: Changes, *kinds: Kind) -> str:
    """The classes of all records in these types, the inner ones first."""
    inner_first = dict.fromkeys(one for kind in kinds for one in reversed([*kind.walk()]))
    return "".join(declaration(kind, changes) for kind in inner_first if kind.form in RECORDS)


def declaration(kind: Kind, changes: Changes) -> str:
    """The class of one record."""
    fields = [f"    f{at}: {part.text}" for at, part in enumerate(kind.parts)]
    if changes.renames:
        stored = "G0" if kind.form == "struct" else "g0"
        fields[0] = f'    f0: Annotated[{kind.parts[0].text}, Stored(name="{stored}")]'
    # A release that also removes a field must say that this one is new.
    stated = ', name="added"' * changes.removes
    added = f"Annotated[int, Stored(missing=0{stated})]" if changes.requires or stated else "int"
    added += PLAIN * changes.requires
    fields += [f"    {NEW}added: {added} = 0"] * kind.grows
    fields += [f"    {OLD}gone: str = ''"] * (changes.removes and kind.shrinks)
    return "\n".join([RECORDS[kind.form].format(kind.text), *fields, ""])


def value(rng: random.Random, kind: Kind, own: str = "", is_key: bool = False) -> str:
    """An expression of this type. It sets the release's `own` field, "added" or "gone"."""
    form, parts = kind.form, kind.parts

    def of(part: Kind, is_key: bool = is_key) -> str:
        return value(rng, part, own, is_key)

    def several(make: Callable[[], str]) -> str:
        return ", ".join(make() for _ in range(rng.choice([0, 1, 2, 2, 3])))

    if form in SIMPLE:
        return rng.choice([text for text in SIMPLE[form][1:] if not (is_key and text == "nan")])
    if form in RECORDS:
        fields = [f"f{at}={of(part)}" for at, part in enumerate(parts)]
        fields += [f"added={rng.randint(1, 99)}"] if kind.grows and own == "added" else []
        fields += [f"gone='{rng.randint(1, 99)}'"] if kind.shrinks and own == "gone" else []
        return f"{kind.text}({', '.join(fields)})"
    makers: dict[str, Callable[[], str]] = {
        "none": lambda: "None",
        "union": lambda: of(rng.choice(parts)),
        "pair": lambda: f"({of(parts[0])}, {of(parts[1])})",
        "list": lambda: f"[{several(lambda: of(parts[0]))}]",
        "dict": lambda: "{" + several(lambda: f"{of(parts[0], True)}: {of(parts[1])}") + "}",
        "defaultdict": lambda: f"defaultdict(list, {{{of(parts[0], True)}: [{of(parts[1])}]}})",
    }
    makers["iterable"] = makers["list"]
    makers["aliased"] = makers["dict"]
    makers["OrderedDict"] = lambda: f"OrderedDict({makers['dict']()})"
    if form in makers:
        return makers[form]()
    return f"{form}([{several(lambda: of(parts[0], is_key or form not in ('deque', 'tuple')))}])"
