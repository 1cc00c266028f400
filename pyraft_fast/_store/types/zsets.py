"""A sorted set: members ordered by score, then by their bytes.

A compiled sorted list (`_ranks`) provides ranks and ranges, and a dict provides scores. The order
of a reply depends only on the contents, never on the order of the dict.
"""

from collections.abc import Iterable, Iterator

from pyraft_fast._native._ranks import Ranks


class SortedSet:
    """Members (str) with float scores. Scores are never NaN."""

    __slots__ = ("entries", "scores")

    def __init__(self, items: Iterable[tuple[str, float]] | dict[str, float] = ()) -> None:
        self.scores: dict[str, float] = dict(items)
        self.entries = Ranks(self.scores.items())

    def add(self, member: str, score: float) -> bool:
        """Set a member's score, and return whether the member is new."""
        scores = self.scores
        old = scores.get(member)
        if old is None:
            scores[member] = score
            try:
                self.entries.add(member, score)
            except BaseException:
                del scores[member]
                raise
            return True
        if old != score:
            self.entries.move(member, old, score)
            scores[member] = score
        return False

    def discard(self, member: str) -> bool:
        """Remove a member, and return whether it was present."""
        score = self.scores.get(member)
        if score is None:
            return False
        self.entries.remove(member, score)
        del self.scores[member]
        return True

    def score(self, member: str) -> float | None:
        """The member's score, or None."""
        return self.scores.get(member)

    def rank(self, member: str) -> int | None:
        """The member's rank, counted from the lowest score, or None."""
        score = self.scores.get(member)
        return None if score is None else self.entries.place(member, score)

    def pop_at(self, place: int) -> tuple[str, float]:
        """Remove and return (member, score) at rank `place`; 0 is the lowest and -1 the highest."""
        pair = self.entries.pop_at(place)
        del self.scores[pair[0]]
        return pair

    def slice(self, start: int, stop: int, backwards: bool = False) -> list[tuple[str, float]]:
        """The (member, score) pairs with `start` <= rank < `stop`, highest first if `backwards`."""
        return self.entries.pairs(start, stop, backwards)

    def flat(self, start: int, stop: int, backwards: bool = False) -> list[str | float]:
        """Like `slice`, as a flat list: member, score, member, score ..."""
        return self.entries.flat(start, stop, backwards)

    def members(self, start: int, stop: int, backwards: bool = False) -> list[str]:
        """Like `slice`, without the scores."""
        return self.entries.members(start, stop, backwards)

    def delete(self, start: int, stop: int) -> int:
        """Remove the members with `start` <= rank < `stop`, and return their number."""
        gone = self.entries.members(start, stop)
        self.entries.delete(start, stop)
        for member in gone:
            del self.scores[member]
        return len(gone)

    def place_of_score(self, score: float, above: bool) -> int:
        """The first rank whose score is at least `score`, or greater than it if `above`."""
        return self.entries.place_of_score(score, above)

    def place_of_key(self, key: str, above: bool) -> int:
        """The first rank whose byte text is at least `key`, or greater than it if `above`.

        As with Redis' lexical ranges, this is meaningful only if all scores are equal.
        """
        return self.entries.place_of_key(key, above)

    def items(self) -> list[tuple[str, float]]:
        """All (member, score) pairs, lowest first."""
        return self.slice(0, len(self.entries))

    def copy(self) -> SortedSet:
        """A copy."""
        twin = SortedSet()
        twin.scores, twin.entries = self.scores.copy(), self.entries.copy()
        return twin

    __copy__ = copy

    def __contains__(self, member: object) -> bool:
        return member in self.scores

    def __iter__(self) -> Iterator[str]:
        return iter(self.members(0, len(self.entries)))

    def __len__(self) -> int:
        return len(self.scores)

    def __eq__(self, other: object) -> bool:
        return self.scores == other.scores if isinstance(other, SortedSet) else NotImplemented

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"SortedSet({self.items()!r})"
