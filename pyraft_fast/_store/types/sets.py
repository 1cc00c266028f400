"""A set whose order depends only on the operations applied to it, never on hash randomisation.

Members are stored in a list, and a dict maps each to its index. Removing a member moves the last
one into the gap, so picking a random member is a single lookup. The order is part of the state:
nodes that ran the same operations have the same order, and snapshots preserve it.
"""

from collections.abc import Hashable, Iterable, Iterator, MutableSet, Set
from typing import Any, ClassVar

from pyraft_fast._native._elements import SetIterator


def in_order[T](members: Iterable[T]) -> list[T]:
    """List the members. A built-in set is sorted, so the hash seed does not affect the order."""
    if isinstance(members, (set, frozenset)):
        return sorted(members, key=lambda member: (type(member).__name__, repr(member)))
    return list(members)


class SetReply(Set[Any]):
    """A copy of a set's members for a reply, in the order of `items`, which must be distinct.

    The encoder recognizes it by `__resp_set__`.
    """

    __slots__ = ("items",)
    __resp_set__: ClassVar[bool] = True

    def __init__(self, items: Iterable[Hashable]) -> None:
        self.items = tuple(items)

    def __contains__(self, member: object) -> bool:
        return member in self.items

    def __iter__(self) -> Iterator[Any]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    # The inherited operators iterate over the other operand, whose order may depend on hashes.
    def __or__(self, other: Any) -> Any:
        if not isinstance(other, Iterable):
            return NotImplemented
        return SetReply(dict.fromkeys([*self.items, *in_order(other)]))

    __ror__ = __or__

    def __and__(self, other: Any) -> Any:
        if not isinstance(other, Iterable):
            return NotImplemented
        kept = other if isinstance(other, Set) else set(other)
        return SetReply(member for member in self.items if member in kept)

    __rand__ = __and__

    def __rsub__(self, other: Any) -> Any:
        if not isinstance(other, Iterable):
            return NotImplemented
        mine = set(self.items)
        return SetReply(dict.fromkeys(member for member in in_order(other) if member not in mine))

    def __xor__(self, other: Any) -> Any:
        if not isinstance(other, Iterable):
            return NotImplemented
        theirs = SetReply(in_order(other))
        return SetReply([*(self - set(theirs.items)), *self.__rsub__(theirs)])

    __rxor__ = __xor__

    def __repr__(self) -> str:
        return f"Members({list(self.items)!r})"


class RedisSet(MutableSet[Any]):
    """A mutable set with O(1) add, discard, `in` and access by index."""

    __slots__ = ("items", "places")

    def __init__(self, members: Iterable[Hashable] = ()) -> None:
        items = in_order(members)
        self.places: dict[Any, int] = dict(zip(items, range(len(items)), strict=True))
        if len(self.places) != len(items):
            items = list(self.places)
            self.places = dict(zip(items, range(len(items)), strict=True))
        self.items: list[Any] = items

    def add(self, value: Hashable) -> None:
        """Add a member, unless it is already present."""
        if value not in self.places:
            self.places[value] = len(self.items)
            self.items.append(value)

    def insert(self, value: Hashable) -> bool:
        """Add a member, and return whether it is new."""
        places = self.places
        if value in places:
            return False
        places[value] = len(self.items)
        self.items.append(value)
        return True

    def has(self, value: Hashable) -> bool:
        """Whether `value` is a member; faster than `in`."""
        return value in self.places

    def discard(self, value: Hashable) -> None:
        """Remove a member if it is present."""
        self.take(value)

    def take(self, value: Hashable) -> bool:
        """Remove a member, and return whether it was present."""
        place = self.places.pop(value, None)
        if place is None:
            return False
        last = self.items.pop()
        if place < len(self.items):
            self.items[place] = last
            self.places[last] = place
        return True

    def take_at(self, place: int) -> Any:
        """Remove and return the member at `place` (0 <= place < length)."""
        items = self.items
        last = items.pop()
        if place == len(items):
            del self.places[last]
            return last
        member = items[place]
        items[place] = last
        self.places[last] = place
        del self.places[member]
        return member

    def pop(self) -> Any:
        """Remove and return the last member. Raises KeyError if the set is empty."""
        if not self.items:
            raise KeyError("pop from an empty set")
        return self.take_at(len(self.items) - 1)

    def clear(self) -> None:
        """Remove every member."""
        self.items.clear()
        self.places.clear()

    def update(self, *others: Iterable[Hashable]) -> None:
        """Add the members of all `others`."""
        for other in others:
            for member in in_order(other):
                self.add(member)

    def union(self, *others: Iterable[Hashable]) -> RedisSet:
        """A new set with the members of this and all `others`."""
        result = self.copy()
        result.update(*others)
        return result

    def intersection(self, *others: Iterable[Hashable]) -> RedisSet:
        """A new set with the members that are in all of them, in this set's order."""
        kept = [other if isinstance(other, (set, Set)) else set(other) for other in others]
        return RedisSet(m for m in self.items if all(m in other for other in kept))

    def difference(self, *others: Iterable[Hashable]) -> RedisSet:
        """A new set with the members that are in none of `others`, in this set's order."""
        gone = [other if isinstance(other, (set, Set)) else set(other) for other in others]
        return RedisSet(m for m in self.items if not any(m in other for other in gone))

    def issubset(self, other: Iterable[Hashable]) -> bool:
        """Whether every member is in `other`."""
        return self <= (other if isinstance(other, Set) else set(other))

    def issuperset(self, other: Iterable[Hashable]) -> bool:
        """Whether every element of `other` is a member."""
        return all(member in self for member in other)

    def copy(self) -> RedisSet:
        """A copy with the same order."""
        twin = RedisSet()
        twin.items, twin.places = self.items.copy(), self.places.copy()
        return twin

    __copy__ = copy

    # The inherited operators iterate over the other operand, whose order may depend on hashes.
    def __or__(self, other: Any) -> Any:
        return self.union(other) if isinstance(other, (Set, set)) else NotImplemented

    __ror__ = __or__

    def __ior__(self, other: Any) -> Any:
        self.update(other)
        return self

    def __and__(self, other: Any) -> Any:
        return self.intersection(other) if isinstance(other, (Set, set)) else NotImplemented

    __rand__ = __and__

    def __rsub__(self, other: Any) -> Any:
        if not isinstance(other, (Set, set)):
            return NotImplemented
        return RedisSet(member for member in in_order(other) if member not in self)

    def __isub__(self, other: Any) -> Any:  # type: ignore[misc]
        for member in in_order(other):
            self.take(member)
        return self

    def __xor__(self, other: Any) -> Any:
        if not isinstance(other, (Set, set)):
            return NotImplemented
        mine = [member for member in self.items if member not in other]
        theirs = [member for member in in_order(other) if member not in self]
        return RedisSet(mine + theirs)

    __rxor__ = __xor__

    def __ixor__(self, other: Any) -> Any:
        for member in in_order(other):
            if not self.take(member):
                self.add(member)
        return self

    def __contains__(self, value: object) -> bool:
        return value in self.places

    def __iter__(self) -> Iterator[Any]:
        return SetIterator(self.items, self.places)

    def __len__(self) -> int:
        return len(self.items)

    def __repr__(self) -> str:
        return f"RedisSet({self.items!r})"
