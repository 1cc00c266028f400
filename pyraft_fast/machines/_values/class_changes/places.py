"""Names the types inside an annotation by their paths, such as ".lines[].note".

A name alone does not identify a field, since `Order` and `Line` may both have a `note`. A class
has a path for each place where it is used, except inside itself.

Ten classes that contain each other would have millions of paths. So in a type with more than
PATHS_MAX, each class has only one, its *home*: the shortest path that leads to it.

Stored schemas use paths to compare releases, and a program uses them in `drops` to delete a removed
field. The catalog's labels, such as the numbers of an enum's members, are filed under a second
spelling, which tells the alternatives of a union apart. In this module, `label` means that
spelling:

                               path          label
    pet: Cat | Dog             .pet.name     .pet(Dog).name
    at: Point, a named tuple   .at[0].x      .at.x

Release 0.8 has no homes, so its schemas list every path, even beyond PATHS_MAX. To compare a class
with such a schema, `as_release_0_8` raises the limit to RELEASE_0_8_PATHS_MAX.
"""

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
from pyraft_fast.machines._values.records.record_fields import RecordField
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.rare_codecs import OpenDict
from pyraft_fast.machines._values.special_codecs.records_in_opaque import names_by_alias
from pyraft_fast.machines._values.special_codecs.two_formats import TwoFormats

# These decide the paths in stored catalogs, so they must not change. The second limit keeps the
# walk bounded, and assumes that release 0.8 has never stored a schema with more paths.
PATHS_MAX: Final = 10_000
RELEASE_0_8_PATHS_MAX: Final = 2_000_000


class Edge(NamedTuple):
    """Leads from a type to one inside it, and has the text that this adds to a path and a label."""

    path: str  # for schemas, `drops` and messages
    label: str  # for the catalog's labels: with the tags of unions, and no positions of fields
    codec: Codec


def edges_of(codec: Codec) -> list[Edge]:
    """Return the edges to the types directly inside this one."""
    match codec:
        case ItemsCodec():
            return [Edge("[]", "[]", codec.item)]
        case TupleCodec():
            return [Edge(f"[{at}]", f"[{at}]", item) for at, item in enumerate(codec.items)]
        case MapCodec():
            return [Edge(".keys()", ".keys()", codec.key), Edge("[]", "[]", codec.item)]
        case Choice():
            return [_to_alternative(codec, member) for member in codec.members]
        case RecordCodec():
            fields = [_to_field(codec, at) for at in range(len(codec.fields))]
            return fields + (
                [Edge(".*", ".*", codec.extras)] if isinstance(codec, OpenDict) else []
            )
        case TwoFormats():  # a type such as `Iterable[Order]`, which has the paths of `list[Order]`
            return [Edge("", "", codec.exact)]
    return []


def _to_alternative(union: Choice, member: Codec) -> Edge:
    tags = union.tags.get(member, {}).values()
    return Edge("", "".join(f"({tag})" for tag in tags), member)


def _to_field(record: RecordCodec, at: int) -> Edge:
    field, codec = record.fields[at]
    label = f".{field.stored_name}"
    return Edge(f"[{at}]{label}" if record.is_array else label, label, codec)


@lru_cache(maxsize=1024)
def homes_in(root: Codec, as_release_0_8: bool = False) -> dict[Codec, Edge]:
    """Return the home of each record, as one edge from the root. Empty if the paths are few."""
    if not _has_more_paths(root, RELEASE_0_8_PATHS_MAX if as_release_0_8 else PATHS_MAX):
        return {}

    # Search the shortest paths first, with ties in alphabetical order. The serial number keeps the
    # heap from comparing codecs.
    homes: dict[Codec, Edge] = {}
    serials = count()
    pending = [(0, "", "", next(serials), root)]
    while pending:
        _, path, label, _, codec = heapq.heappop(pending)
        if codec in homes:
            continue
        if isinstance(codec, RecordCodec):
            homes[codec] = Edge(path, label, codec)
        for edge in edges_of(codec):
            inner = path + edge.path
            heapq.heappush(
                pending, (len(inner), inner, label + edge.label, next(serials), edge.codec)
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

    def __init__(self, root: Codec, as_release_0_8: bool) -> None:
        # The homes of the records that this walk has yet to enter.
        self._unlisted = dict(homes_in(root, as_release_0_8))
        self.numbers = {codec: number for number, codec in enumerate(self._unlisted)}

    def enters(self, record: Codec, label: str, outer: tuple[Codec, ...]) -> bool:
        """Whether to list a record's fields here. `outer` are the records around it."""
        if not self.numbers:
            return record not in outer
        is_home = record in self._unlisted and self._unlisted[record].label == label
        if is_home:
            del self._unlisted[record]
        return is_home


def places_in(root: Codec, as_release_0_8: bool = False) -> Iterator[tuple[str, Codec, bool]]:
    """Yield the label and codec of each inner type, and whether the walk descends into it."""
    walk = FieldWalk(root, as_release_0_8)
    pending: list[tuple[str, Codec, tuple[Codec, ...]]] = [("", root, ())]
    while pending:
        label, codec, outer = pending.pop()
        is_entered = True
        if isinstance(codec, RecordCodec):
            is_entered = walk.enters(codec, label, outer)
            outer = (*outer, codec)
        yield label, codec, is_entered
        if is_entered:
            pending += [
                (label + edge.label, edge.codec, outer) for edge in reversed(edges_of(codec))
            ]


def fields_at(codec: Codec, path: str) -> Iterator[RecordField]:
    """Yield the field at a path like ".lines[].note". Each alternative of a union may have one."""
    for at, edge in enumerate(edges_of(codec)):
        rest = path.removeprefix(edge.path)
        if not path.startswith(edge.path) or rest[:1] not in ("", ".", "["):
            continue
        if rest:
            yield from fields_at(edge.codec, rest)
        elif isinstance(codec, RecordCodec) and at < len(codec.fields):
            yield codec.fields[at][0]


def spellings_of(root: Codec, given: str) -> dict[str, bool]:
    """Find the full paths that an entry of `drops` may mean, and whether each is valid.

    The field itself has been removed, so we follow `given` only up to its record. A program may
    leave out positions, and write ".at.x" for ".at[0].x".

    A path is invalid if it enters a class from inside that class. If comments have replies that are
    comments, ".replies[].spam" gives {".spam": False}, so the caller can suggest the right path. In
    a type with homes, however, every route to a class is valid, and gives the path at its home.
    """
    record_path, _, name = given.rpartition(".")
    homes = homes_in(root)
    found: dict[str, bool] = {}
    seen = set()

    # Each entry has a codec, the text that is left to follow, the full path so far, the paths of
    # the records around it, and whether it is still valid.
    pending: list[tuple[Codec, str, str, dict[Codec, str], bool]] = [
        (root, record_path, "", {}, True)
    ]
    while pending:
        codec, rest, path, outer, is_valid = pending.pop()
        if codec in homes:
            path = homes[codec].path
        elif codec in outer:
            path, is_valid = outer[codec], False
        if (codec, rest, path, is_valid) in seen:
            continue
        seen.add((codec, rest, path, is_valid))

        if isinstance(codec, RecordCodec):
            outer = outer | {codec: path}
            if not rest:
                found[f"{path}.{name}"] = is_valid
        for edge in edges_of(codec):
            # A program may write a field with its position (`edge.path`) or without (`edge.label`).
            # It never writes a union's tag, so an edge with an empty path consumes no text.
            texts = {edge.path, edge.label} if edge.path else {""}
            for text in filter(rest.startswith, texts):
                pending.append((edge.codec, rest[len(text) :], path + edge.path, outer, is_valid))

    # An exact match wins. With `pet: Cat | Dog`, Cat's home may be ".pet" and Dog's ".dog". Then
    # ".pet.name" also finds ".dog.name", but must drop only the names of cats.
    return {given: True} if found.get(given) else found


@lru_cache(maxsize=1024)
def field_paths(root: Codec) -> Counter[str]:
    """Count the fields of all records in a type, by their paths in the `label` spelling.

    `_classes.other_machines` compares these between two versions of a command, to tell whether the
    earlier one knows all fields of an argument. A path can occur twice, since a union's
    alternatives without tags add nothing to it.

    There are no paths inside a type that only pydantic knows, so its classes count as a whole.
    """
    found: Counter[str] = Counter()
    for path, codec, _ in places_in(root):
        if isinstance(codec, RecordCodec):
            found.update(f"{path}.{field.stored_name}" for field, _ in codec.fields)
        elif isinstance(codec, Opaque):
            # One entry names all fields of a class, so that any change to them shows as a new path.
            found.update(f"{path}{sorted(names_by_alias(cls))}" for cls in codec.classes)
    return found
