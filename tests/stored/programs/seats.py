"""A machine in two versions. With `SECOND` set, the node converts the prices to cents."""

import os
import zlib

from pyraft_fast import Machine, converts, raft, read, write


class First(Machine, name="seats"):
    prices: dict[int, float]

    @write
    def fill(self, start: int, count: int) -> None:
        for seat in range(start, start + count):
            self.prices[seat] = seat % 7 + 0.5


class Second(Machine, name="seats", version=2, earlier=[First]):
    prices: dict[int, int]

    @converts("prices")
    @staticmethod
    def to_cents(old: float) -> int:
        return round(old * 100)

    @write
    def raise_price(self, seat: int, cents: int) -> int:
        self.prices[seat] += cents
        return self.prices[seat]

    @read
    def summary(self) -> list[int]:
        prices = sorted(self.prices.items())
        return [len(prices), sum(cents for _, cents in prices), zlib.crc32(repr(prices).encode())]


raise SystemExit(raft.make_default_node(machines=[Second if "SECOND" in os.environ else First]).run())
