"""Prepares two descriptions of a type for comparison, if they say the same in different ways.

A large type describes each class once, with a part such as "#3", and has "=3" wherever else it is
used. A new field may change the numbers and the places, so such types are compared as graphs.
"""

from __future__ import annotations

import heapq
import re
from itertools import count
from typing import Any, Final

from pyraft_fast.machines._values.rare_codecs import respelled

Type = dict[str, Any]
OPTIONAL: Final = "?"  # ends the name of a field that has a default
DEFINES: Final = "#"
REFERS: Final = "="
CUSTOM: Final = "custom"
ENCLOSING: Final = re.compile(r"^enclosing record (\d+)")


def in_terms_of(old: Type, new: Type) -> Type:
    """A stored type with the names that this release, Python and msgspec give its alternatives."""
    found = {}
    for name, parts in old.items():
        kind, _, tag = name.partition(" ")
        if name == "typeddict" and "record" in new:  # release 0.5 recorded no fields for some
            found["record"] = new["record"]
        elif name == CUSTOM and not parts and CUSTOM in new:  # nor 0.8 the items of a container
            found[name] = new[name]
        elif name == CUSTOM and not parts and new.keys() & {"True", "False"}:  # msgspec 0.21
            found |= {other: new[other] for other in new if other != "None"}
        elif (
            kind == "tuple"
            and name not in new
            and f"{kind} {respelled(tag)}" in new.keys() - old.keys()
        ):
            found[f"{kind} {respelled(tag)}"] = parts
        else:
            found[name] = parts
    return found


def aligned(old: Type, new: Type) -> tuple[Type, Type]:
    """Both types with each pair of records at its shortest path, and without fields elsewhere."""
    old_graph, new_graph = Graph(old), Graph(new)
    if not (old_graph.has_numbers or new_graph.has_numbers):
        return old, new
    roots = _renamed(old), _renamed(new)
    seen = set()
    serials = count()
    pending = [(0, "", next(serials), *roots)]
    while pending:
        _, path, _, stored, declared = heapq.heappop(pending)
        renamed = in_terms_of(stored, declared)
        for name in stored.keys() - renamed.keys():
            del stored[name]
        stored.update(renamed | stored)
        for name in sorted(stored.keys() & declared.keys()):
            before, after = old_graph.follow(stored[name]), new_graph.follow(declared[name])
            if before is None or after is None or (id(before), id(after)) in seen:
                stored[name] = declared[name] = {}
                continue
            seen.add((id(before), id(after)))
            stored[name], declared[name] = _copied(before), _copied(after)
            others = {part.removesuffix(OPTIONAL): inner for part, inner in declared[name].items()}
            for part, inner in stored[name].items():
                if (step := part.removesuffix(OPTIONAL)) in others:
                    way = path + step
                    heapq.heappush(pending, (len(way), way, next(serials), inner, others[step]))
    return roots


def _renamed(described: Type) -> Type:
    return {ENCLOSING.sub("record", name): parts for name, parts in described.items()}


def _copied(parts: Type) -> Type:
    return {part: _renamed(inner) for part, inner in parts.items() if not part.startswith(DEFINES)}


class Graph:
    """Resolves the references in the description of a type."""

    def __init__(self, described: Type) -> None:
        self.has_numbers = False
        self._numbered: dict[str, Type] = {}
        self._enclosing: dict[int, Type | None] = {}  # by the id of the reference's empty parts
        self._add(described, [])

    def _add(self, described: Type, outer: list[Type]) -> None:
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
        """The parts that these stand for. None if the type of a removed field lacks them."""
        first = next(iter(parts), "")
        if first.startswith(REFERS):
            return self._numbered.get(first[1:])
        return self._enclosing.get(id(parts), parts)
