"""Prepares two descriptions of a type for comparison, if they say the same in different ways.

`schema` describes a type as nested dicts, `{alternative: {part: type}}`. The description can change
although the stored data do not, and that must not make us refuse a release. There are two causes:

- Another release of pyraft-fast, Python or msgspec names an alternative differently. `in_terms_of`
  translates those names.
- A large type describes each class once, with a part such as "#3", and has "=3" wherever else it is
  used. A new field may change both the numbers and the place of the definition. `aligned` resolves
  the references at the paths that both types have.

A record's definition is like {"record": {".x": {"int": {}}, "#3": {}}}. A reference to it has just
one part: {"record": {"=3": {}}}.

A smaller type has no numbers, and repeats a record wherever it is used. Only a record inside itself
becomes a reference there, such as {"enclosing record 0": {}}, by its place among the records around
it. `aligned` resolves those too if the other type has numbers.

A comparison calls `aligned` once, and must still call `in_terms_of` at each path that it visits.
`aligned` renames alternatives only if one of the types has numbers, and even then does not fill in
the contents of a CUSTOM.
"""

import heapq
import re
from itertools import count
from typing import Any, Final

from pyraft_fast.machines._values.special_codecs.tagged import respelled

Type = dict[str, Any]
OPTIONAL: Final = "?"  # ends the name of a field that has a default
DEFINES: Final = "#"
REFERS: Final = "="
CUSTOM: Final = "custom"  # a class whose structure we cannot see
# A recursive type refers to a record around it by its depth, where 0 is the outermost.
ENCLOSING: Final = re.compile(r"^enclosing record (\d+)")


def in_terms_of(old: Type, new: Type) -> Type:
    """Return `old` with its outermost alternatives named as they would be today.

    Where `old` was recorded without its contents, we fill in those of `new`. The comparison then
    finds no difference there, even if the program has changed them.
    """
    found = {}
    for name, parts in old.items():
        kind, _, tag = name.partition(" ")
        if name == "typeddict" and "record" in new:
            # Release 0.5 records no fields for some TypedDicts, so there is nothing to compare.
            found["record"] = new["record"]
        elif name == "frozendict" and "dict" in new:
            # Nor does release 0.11 record the items of a frozendict.
            found["dict"] = new["dict"]
        elif name == CUSTOM and not parts and CUSTOM in new:
            # Release 0.8 does not record the items of a custom container.
            found[name] = new[name]
        elif name == CUSTOM and not parts and new.keys() & {"True", "False"}:
            # msgspec 0.21 does not support a Literal with booleans, so it was recorded as custom.
            # Its values are unknown, so we assume all that are declared now. We leave out None,
            # which an optional type has as an alternative of its own.
            found |= {other: new[other] for other in new if other != "None"}
        elif (
            kind == "tuple"
            and name not in new
            and f"{kind} {respelled(tag)}" in new.keys() - old.keys()
        ):
            # A union whose alternatives look alike stores pairs of a type's name and a value, which
            # are described as in "tuple UUID". Python 3.14 has renamed "UnionType" to "Union", and
            # `respelled` swaps these two.
            found[f"{kind} {respelled(tag)}"] = parts
        else:
            found[name] = parts
    return found


def aligned(old: Type, new: Type) -> tuple[Type, Type]:
    """Return both types as trees that can be compared part by part. The arguments stay unchanged.

    We walk both together. Each pair of alternatives is expanded once, at the path with the fewest
    characters, and is empty wherever else it occurs. So cycles end, and each difference is reported
    once. Types without any "#3" or "=3" can be compared already, and are returned as they are.
    """
    old_references, new_references = References(old), References(new)
    if not (old_references.has_numbers or new_references.has_numbers):
        return old, new

    roots = _with_plain_records(old), _with_plain_records(new)
    seen = set()
    tie_breakers = count()  # the heap cannot compare dicts
    # Each item has the length of a path, the path, a number, and the two types at that path.
    pending = [(0, "", next(tie_breakers), *roots)]
    while pending:
        _, path, _, stored, declared = heapq.heappop(pending)
        _match_names(stored, declared)

        for name in sorted(stored.keys() & declared.keys()):
            before, after = (
                old_references.follow(stored[name]),
                new_references.follow(declared[name]),
            )
            # Without a definition there is nothing to compare, so that counts as no difference.
            if before is None or after is None or (id(before), id(after)) in seen:
                stored[name] = declared[name] = {}
                continue
            seen.add((id(before), id(after)))
            stored[name], declared[name] = _without_number(before), _without_number(after)

            # Queue the parts that both types have. They are copies, and are expanded in place.
            others = {part.removesuffix(OPTIONAL): inner for part, inner in declared[name].items()}
            for part, inner in stored[name].items():
                if (part_name := part.removesuffix(OPTIONAL)) in others:
                    inner_path = path + part_name
                    heapq.heappush(
                        pending,
                        (len(inner_path), inner_path, next(tie_breakers), inner, others[part_name]),
                    )
    return roots


def _match_names(stored: Type, declared: Type) -> None:
    """Give the alternatives of `stored` today's names, in place, so that they can be paired up.

    An alternative that keeps its name keeps its parts too. So a CUSTOM without recorded contents
    stays empty, until the comparison calls `in_terms_of`.
    """
    translated = in_terms_of(stored, declared)
    for name in stored.keys() - translated.keys():
        del stored[name]
    for name, parts in translated.items():
        stored.setdefault(name, parts)


def _with_plain_records(described: Type) -> Type:
    """Return a copy in which each "enclosing record N" is a plain "record"."""
    return {ENCLOSING.sub("record", name): parts for name, parts in described.items()}


def _without_number(parts: Type) -> Type:
    """Return a copy of an alternative's parts, without the "#3" that numbers it."""
    return {
        part: _with_plain_records(inner)
        for part, inner in parts.items()
        if not part.startswith(DEFINES)
    }


class References:
    """Resolves the references in the description of a type."""

    def __init__(self, described: Type) -> None:
        # True if the description has any "#3" or "=3".
        self.has_numbers = False
        self._numbered: dict[str, Type] = {}
        self._enclosing: dict[int, Type | None] = {}  # by the id of the reference's empty parts
        self._add(described, [])

    def _add(self, described: Type, outer: list[Type]) -> None:
        """Collect the targets of references. `outer` has the records around this type."""
        for name, parts in described.items():
            if found := ENCLOSING.match(name):
                depth = int(found[1])
                self._enclosing[id(parts)] = outer[depth] if depth < len(outer) else None
            around = [*outer, parts] if name.startswith("record") else outer
            for part, inner in parts.items():
                self.has_numbers |= part.startswith((DEFINES, REFERS))
                if part.startswith(DEFINES):
                    self._numbered[part[1:]] = parts
                self._add(inner, around)

    def follow(self, parts: Type) -> Type | None:
        """Return the parts to which a reference leads, or `parts` itself if it is no reference.

        Returns None if the target is missing. That happens in the type of a removed field, which
        was cut out of a larger one.
        """
        first = next(iter(parts), "")
        if first.startswith(REFERS):
            return self._numbered.get(first[1:])
        return self._enclosing.get(id(parts), parts)
