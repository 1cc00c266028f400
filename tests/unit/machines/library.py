"""A machine that uses the collections of the standard library."""

from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field

from pyraft_fast import Machine, read, write


@dataclass
class Stats:
    words: Counter[str] = field(default_factory=Counter)
    lines: defaultdict[str, list[int]] = field(default_factory=lambda: defaultdict(list))
    recent: deque[int] = field(default_factory=lambda: deque(maxlen=2))


class Library(Machine):
    books: defaultdict[str, Stats]
    credit: defaultdict[str, int] = defaultdict(lambda: 10)  # noqa: RUF012
    log: deque[str] = deque(maxlen=2)  # noqa: RUF012

    @write
    def add(self, book: str, word: str, *, line: int, cost: int = 1) -> int:
        stats = self.books[book]
        stats.words[word] += 1
        stats.lines[word].append(line)
        stats.recent.append(line)
        self.log.append(word)
        self.credit[book] -= cost
        return self.credit[book]

    @read
    def stats(self, book: str) -> Stats:
        return self.books[book]

    @read
    def lines(self, book: str, word: str = "the", *, limit: int) -> list[int]:
        return self.books[book].lines[word][:limit]

    @read
    def summary(self) -> tuple[list[str], deque[str]]:
        return [*self.books], self.log
