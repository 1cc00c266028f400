"""Makes an item's new data from its stored data and the JSON that an operator has typed.

    stored   {"name": "Ann", "address": {"city": "Rome", "street": "Via Appia"}, "tags": ["a"]}
    given    {"address": {"city": "Bern"}, "tags": ["b"]}
    result   {"name": "Ann", "address": {"city": "Bern", "street": "Via Appia"}, "tags": ["b"]}

An object is *merged* into a record, a dict or a list, whose other parts stay. Anything else
replaces what is there. We edit the decoded data and not the instance, so that secrets and the
fields of other releases stay as they are.

A path is written as in Python: ".lines[0].price".
"""

from collections.abc import Iterator
from contextlib import suppress
from copy import deepcopy
from typing import Any, NamedTuple

from msgspec import ValidationError

from pyraft_fast._store.agreement import UNFINISHED_UPGRADE
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.codecs import (
    GIVEN,
    TAG,
    Anything,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.codecs.base import prefix_path
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE, NEW_TEXT, STORE
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import is_root
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink, OpenDict
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.special_codecs.two_formats import TwoFormats, is_marked


class Part(NamedTuple):
    """A part of a record or a container, and what was given for it."""

    place: Any  # its key or position in the data
    codec: Codec
    given: Any
    path: str


class Merger:
    """Merges one typed value. Its methods raise CommandError or ValidationError.

    Unless it `is_deep`, it merges only into an item that is a record, as release 0.12 does. It
    refuses the rest, since a node of that release may show or run the same repair.
    """

    def __init__(self, is_deep: bool) -> None:
        self._is_deep = is_deep

    def merge(self, codec: Codec, data: Any, given: Any, path: str = "") -> bool:
        """Edit `data` in place. Returns False, and leaves them, if `given` has to replace them."""
        codec, data = _resolved(codec, data)
        if not isinstance(given, dict) or not _takes_parts(codec, data, given):
            return False
        is_record = isinstance(codec, RecordCodec)
        if not self._is_deep and (path or not is_record):
            raise CommandError(
                f"a repair cannot reach into a dict, a list or a record yet: {UNFINISHED_UPGRADE}"
            )

        if isinstance(codec, RecordCodec) and codec.is_array:  # it may lack its last fields
            data += _copy(codec.lower(codec.lift(_copy(data), ENCODE), STORE))[len(data) :]
        for place, inner, part, inner_path in [*_parts(codec, data, given, path)]:
            old = data.get(place) if isinstance(data, dict) else data[place]
            if part is None and isinstance(codec, MapCodec) and not _takes_none(inner):
                if place not in data:
                    raise CommandError(f"there is no {inner_path} to remove")
                del data[place]
            elif not self.merge(inner, old, part, inner_path):
                data[place] = _new_data(inner, old, part, inner_path)
            if is_record and isinstance(data, dict) and GIVEN in data:
                data[GIVEN] = sorted({*data[GIVEN], place})
        return True


def _new_data(codec: Codec, old: Any, given: Any, path: str) -> Any:
    try:
        data = _copy(codec.lower(codec.lift(deepcopy(given), NEW_TEXT), STORE))
    except ValidationError as error:
        raise prefix_path(error, path) from None
    check_names(codec, old, data, given, path)
    return data


def check_names(codec: Codec, old: Any, data: Any, given: Any, path: str = "") -> None:
    """Check the fields in `given`, from which `data` were made to replace the `old` ones.

    Raises CommandError for one that its class lacks. It also does for one that is left out, if its
    default differs each time, or might take the place of a value in an old list.
    """
    old = _resolved(codec, old)[1]
    _check_names(codec, data, given, path, isinstance(old, list) and bool(old))


def _check_names(codec: Codec, data: Any, given: Any, path: str, needs_all: bool) -> None:
    codec, data = _resolved(codec, data)
    if not (isinstance(given, dict | list) and isinstance(data, dict | list)):
        return
    parts = [*_parts(codec, data, given, path, is_new=True)]
    if isinstance(codec, RecordCodec):
        named = {part.place for part in parts}
        for at, (field, _) in enumerate(codec.fields):
            if _place_of(codec, at) in named or not field.has_default:
                continue
            if field.is_generated:
                raise CommandError(
                    f"give {path}.{field.name} too, since the write would make up another default "
                    "than is shown"
                )
            if needs_all:
                raise CommandError(
                    f"give {path}.{field.name} too, since a list is replaced as a whole; to change "
                    'one element, write its position as a key, as in {"0": ...}'
                )
    for place, inner, part, inner_path in parts:
        with suppress(LookupError):  # a validator has removed it, or a set has merged two
            _check_names(inner, data[place], part, inner_path, needs_all)


def _resolved(codec: Codec, data: Any) -> tuple[Codec, Any]:
    """Look through unions and aliases, for the codec of the value itself and its own data."""
    while isinstance(data, dict | list):
        if isinstance(codec, Tagged):
            pair = codec.member(data)
            if not isinstance(pair, TupleCodec):
                break
            codec, data = pair.items[1], data[1]
        elif isinstance(codec, Choice):
            codec = codec.member(data)
        elif isinstance(codec, Backlink):
            codec = codec.target.bare
        elif isinstance(codec, TwoFormats) and is_marked(data):
            codec, data = codec.exact, data[1]
        else:
            break
    return codec, data


def _takes_parts(codec: Codec, data: Any, given: dict[str, Any]) -> bool:
    """Whether an object can be merged into these data."""
    if isinstance(codec, RecordCodec):
        if not isinstance(data, list if codec.is_array else dict):
            return False
        # Another tag stands for a whole record of another class.
        stored = codec.by_name(data)
        return all(given[tag] == stored.get(tag) for tag in given.keys() & {TAG, *codec.tag})
    if isinstance(codec, ItemsCodec | TupleCodec):
        is_set = isinstance(codec, ItemsCodec) and issubclass(codec.cls, set | frozenset)
        return not is_set and bool(given) and all(map(str.isdecimal, given))
    return isinstance(data, dict)


def _parts(codec: Codec, data: Any, given: Any, path: str, is_new: bool = False) -> Iterator[Part]:
    """Yield the parts that `given` names. With `is_new`, the `data` were made from it."""
    if isinstance(codec, RecordCodec):
        yield from _fields(codec, data, given, path, is_new)
    elif isinstance(codec, ItemsCodec | TupleCodec):
        is_list = isinstance(codec, ItemsCodec)
        count = len(codec.elements(data) if isinstance(codec, ItemsCodec) else data)
        for at, part in (
            enumerate(given) if is_new else zip(map(int, given), given.values(), strict=True)
        ):
            if at < count:
                inner = [*codec.children()][0 if is_list else at]
                yield Part(len(data) - count + at, inner, part, f"{path}[{at}]")
            elif not is_new:
                raise CommandError(f"there is no {path}[{at}]: the list has {count} elements")
    elif isinstance(codec, MapCodec) and isinstance(given, dict):
        keys = MapCodec(codec.key, Anything(is_exact=True))
        for key, part in given.items():
            (place,) = _copy(keys.lower(keys.lift({key: None}, NEW_TEXT), STORE))
            yield Part(place, codec.item, part, f"{path}[{key!r:.100}]")
    elif not is_new:  # we cannot see into this type, as into `Any`, and its data are plain
        for key, part in given.items():
            yield Part(key, Anything(is_exact=True), part, f"{path}[{key!r:.100}]")


def _fields(codec: RecordCodec, data: Any, given: Any, path: str, is_new: bool) -> Iterator[Part]:
    # A new record is read by its class, which would ignore a field under any other name.
    aliases = models.aliases_of(codec.cls) if is_new and models.is_validated(codec.cls) else {}
    declared = [aliases.get(field.name, field.shown_name) for field, _ in codec.fields]
    positions = {} if is_new else {field.name: at for at, (field, _) in enumerate(codec.fields)}
    positions |= {name: at for at, name in enumerate(declared)}

    if is_root(codec.cls):  # it is written as its only field
        given = {declared[0]: given}
    is_object = isinstance(given, dict)
    by_name = given if is_object else dict(zip([*codec.tag, *declared], given, strict=False))
    for name, part in by_name.items():
        if name in positions:
            at = positions[name]
            yield Part(_place_of(codec, at), codec.fields[at][1], part, f"{path}.{name}")
        elif name == TAG or name in codec.tag:
            continue
        elif codec.takes_any_field and name in data:
            extras = codec.extras if isinstance(codec, OpenDict) else Anything(is_exact=True)
            yield Part(name, extras, part, f"{path}.{name}")
        else:
            where = f" in {path}" if path else ""
            raise CommandError(
                f"{codec.cls.__name__}{where} has no field {name!r:.100}; it has "
                f"{', '.join(declared)}"
            )


def _place_of(codec: RecordCodec, at: int) -> Any:
    return len(codec.tag) + at if codec.is_array else codec.fields[at][0].stored_name


def _takes_none(codec: Codec) -> bool:
    try:
        codec.lift(None, NEW_TEXT)
    except ValidationError:
        return False
    return True


def _copy(data: Any) -> Any:
    """Data as they come back from the store."""
    return decode(encode(data))
