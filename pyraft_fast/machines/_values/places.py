"""Names the parts of a type by their paths, such as ".lines[].note".

A name alone does not identify a field, since `Order` and `Line` may both have a `note`. A class
has a path for each place where it is used, except inside itself.

Ten classes that contain each other would have millions of paths. So in a type with more than
PATHS_MAX, each class has only one, its *home*: the shortest path that leads to it.

Stored schemas use paths to compare releases, and a program uses them in `drops` to delete a removed
field. The catalog also keeps *labels*, a second spelling that tells the alternatives of a union
apart:

                               path          label
    pet: Cat | Dog             .pet.name     .pet(Dog).name
    at: Point, a named tuple   .at[0].x      .at.x

With `is_former`, a function lists the paths as release 0.8 does.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterator
from functools import cache, lru_cache
from itertools import count
from typing import Final, NamedTuple

from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.foreign_records import names_by_alias
from pyraft_fast.machines._values.revised import Revised

# These decide the paths in stored catalogs, so they must not change. Release 0.8 always lists every
# path. To match it, FORMER_PATHS_MAX gives homes only to types too large for that release.
PATHS_MAX: Final = 10_000
FORMER_PATHS_MAX: Final = 2_000_000


class Step(NamedTuple):
    """The way from a type to a part of it."""

    path: str  # for schemas, `drops` and messages
    label: str  # for the catalog's labels: with the tags of unions, and no positions of fields
    codec: Codec


def steps_of(codec: Codec) -> list[Step]:
    """The parts directly inside a type."""
    match codec:
        case ItemsCodec():
            return [Step("[]", "[]", codec.item)]
        case TupleCodec():
            return [Step(f"[{at}]", f"[{at}]", item) for at, item in enumerate(codec.items)]
        case MapCodec():
            return [Step(".keys()", ".keys()", codec.key), Step("[]", "[]", codec.item)]
        case Choice():
            return [
                Step("", "".join(f"({tag})" for tag in codec.tags.get(member, {}).values()), member)
                for member in codec.members
            ]
        case RecordCodec():
            return [
                Step(
                    f"[{at}]" * codec.is_array + f".{field.stored_name}",
                    f".{field.stored_name}",
                    inner,
                )
                for at, (field, inner) in enumerate(codec.fields)
            ]
        case Revised():  # a type such as `Iterable[Order]`, which has the paths of `list[Order]`
            return [Step("", "", codec.own)]
    return []


@lru_cache(maxsize=1024)
def homes_in(root: Codec, is_former: bool = False) -> dict[Codec, Step]:
    """Return the home of each record, as one step from the root. Empty if the paths are few."""
    if not _has_more_paths(root, FORMER_PATHS_MAX if is_former else PATHS_MAX):
        return {}

    # Search the shortest paths first, with ties in alphabetical order. The serial number keeps the
    # heap from comparing codecs.
    homes: dict[Codec, Step] = {}
    serials = count()
    pending = [(0, "", "", next(serials), root)]
    while pending:
        _, path, label, _, codec = heapq.heappop(pending)
        if codec in homes:
            continue
        if isinstance(codec, RecordCodec):
            homes[codec] = Step(path, label, codec)
        for step in steps_of(codec):
            inner = path + step.path
            heapq.heappush(
                pending, (len(inner), inner, label + step.label, next(serials), step.codec)
            )
    return homes


def _has_more_paths(root: Codec, limit: int) -> bool:
    """Whether a type has more than `limit` paths. It stops counting there."""
    children = cache(lambda codec: [*codec.children()])
    pending: list[tuple[Codec, frozenset[Codec]]] = [(root, frozenset())]
    while pending and limit >= 0:
        codec, outer = pending.pop()
        if isinstance(codec, RecordCodec):
            outer |= {codec}
        limit -= len(children(codec))
        pending += [(child, outer) for child in children(codec) if child not in outer]
    return limit < 0


class FieldWalk:
    """Decides where one walk through a type descends into the fields of a record.

    Usually that is everywhere except inside the record itself. If the type has homes, it is only at
    the record's home, and `numbers` has a number by which other places can refer to it.
    """

    def __init__(self, root: Codec, is_former: bool) -> None:
        # The homes of the records that this walk has yet to enter.
        self._unlisted = dict(homes_in(root, is_former))
        self.numbers = {codec: number for number, codec in enumerate(self._unlisted)}

    def enters(self, record: Codec, label: str, outer: tuple[Codec, ...]) -> bool:
        """Whether to list a record's fields here. `outer` are the records around it."""
        if not self.numbers:
            return record not in outer
        is_home = record in self._unlisted and self._unlisted[record].label == label
        if is_home:
            del self._unlisted[record]
        return is_home


def places_in(root: Codec, is_former: bool = False) -> Iterator[tuple[str, Codec, bool]]:
    """Yield the label and codec of each part, and whether the walk descends into it."""
    unfolding = FieldWalk(root, is_former)
    pending: list[tuple[str, Codec, tuple[Codec, ...]]] = [("", root, ())]
    while pending:
        label, codec, outer = pending.pop()
        is_entered = True
        if isinstance(codec, RecordCodec):
            is_entered = unfolding.enters(codec, label, outer)
            outer = (*outer, codec)
        yield label, codec, is_entered
        if is_entered:
            pending += [
                (label + step.label, step.codec, outer) for step in reversed(steps_of(codec))
            ]


def spellings_of(root: Codec, given: str) -> dict[str, bool]:
    """Find the full paths that an entry of `drops` may mean, and whether each is valid.

    The field itself has been removed, so we follow `given` only up to its record. A program may
    leave out positions, and write ".at.x" for ".at[0].x".

    A path is invalid if it enters a class from inside that class. If comments have replies that are
    comments, ".replies[].spam" gives {".spam": False}, so the caller can suggest the right path.
    """
    way, _, name = given.rpartition(".")
    homes = homes_in(root)
    found: dict[str, bool] = {}
    seen = set()

    # Each entry has a codec, the text that is left to follow, the full path so far, the paths of
    # the records around it, and whether it is still valid.
    pending: list[tuple[Codec, str, str, dict[Codec, str], bool]] = [(root, way, "", {}, True)]
    while pending:
        codec, rest, path, outer, is_proper = pending.pop()
        if codec in homes:
            path = homes[codec].path
        elif codec in outer:
            path, is_proper = outer[codec], False
        if (codec, rest, path, is_proper) in seen:
            continue
        seen.add((codec, rest, path, is_proper))

        if isinstance(codec, RecordCodec):
            outer = outer | {codec: path}
            if not rest:
                found[f"{path}.{name}"] = is_proper
        for step in steps_of(codec):
            # The label of a field lacks its position. A step into a union is never written.
            texts = {step.path, step.label} if step.path else {""}
            for text in filter(rest.startswith, texts):
                pending.append((step.codec, rest[len(text) :], path + step.path, outer, is_proper))

    # An exact match wins. In a union, the text may also lead to a class whose home is elsewhere,
    # and whose field is not meant.
    return {given: True} if found.get(given) else found


@lru_cache(maxsize=1024)
def field_paths(root: Codec) -> Counter[str]:
    """Count the fields of all records in a type, by their labels.

    `savepoints` compares these, to tell whether an earlier version knows all fields of an argument.
    There are no paths inside a type that only pydantic knows, so its classes count as a whole.
    """
    found: Counter[str] = Counter()
    for path, codec, _ in places_in(root):
        if isinstance(codec, RecordCodec):
            found.update(f"{path}.{field.stored_name}" for field, _ in codec.fields)
        elif isinstance(codec, Foreign):
            # One entry names all fields of a class, so that any change to them shows as a new path.
            found.update(f"{path}{sorted(names_by_alias(cls))}" for cls in codec.classes)
    return found
