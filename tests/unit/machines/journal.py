"""A program for release 0.2 that uses everything which level 3 stores differently."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Generic, TypeVar

from pyraft_fast import Machine, Table, raft, read, write

T = TypeVar("T")


@dataclass
class Note:
    at: datetime
    tags: dict[str, set[int]]
    uses: int = field(init=False)

    def __post_init__(self) -> None:
        self.uses = 0


class Kept(Machine, Generic[T]):
    kept: dict[str, T]


class Journal(Kept[int], version=2):
    counts: Table[str, int]
    notes: dict[Decimal, Note]
    times: list[datetime]

    @write
    def note(self, key: str) -> int:
        self.counts[key] = self.counts.pop(key, 0)
        self.counts.expire(key, 3600)
        self.counts.set(key, self.counts[key] + 1, keep_expiry=True)
        at = self.now.astimezone(timezone(timedelta(hours=2)))
        for price in ("1.5", "1.50"):
            self.notes.setdefault(Decimal(price), Note(at, {"b": {2, 1}, "a": set()})).uses += 1
        self.times = [at]
        self.kept[",".join(self.counts)] = len(self.notes)
        return self.counts[key]

    @read
    def count(self, key: str) -> int:
        return self.counts[key]


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Journal]).run())
