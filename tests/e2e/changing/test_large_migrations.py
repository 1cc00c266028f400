"""Migrations that do not fit into one log entry, on a node in the test's process."""

from dataclasses import dataclass, field
from pathlib import Path
from uuid import UUID, uuid4

import pytest

from pyraft_fast import Machine, Node, Table, converts, read, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast.errors import TryAgain
from tests.e2e.cluster import eventually, free_port

pytestmark = pytest.mark.smoke

COUNT = thresholds.migrated_items_max + 500
EXPIRING = [0, COUNT - 1]
HOUR_SECONDS = 3600


@dataclass
class Shop:
    town: str


@dataclass
class NumberedShop(Shop):
    id: UUID = field(default_factory=uuid4)


class Euros(Machine, name="prices"):
    prices: Table[int, int]
    notes: dict[str, str]
    shops: dict[str, Shop]

    @write
    def fill(self) -> None:
        self.notes["shop"] = "open"
        self.shops["main"] = Shop("Bath")
        for item in range(COUNT):
            self.prices[item] = item
        for item in EXPIRING:
            self.prices.expire(item, HOUR_SECONDS)

    @read
    def contents(self) -> tuple[dict[int, int], dict[str, str]]:
        return dict(self.prices), dict(self.notes)

    @read
    def lifetimes(self) -> dict[int, float]:
        return {item: left for item in self.prices if (left := self.prices.seconds_left(item))}


class Converted(Euros, name="prices", version=2, earlier=[Euros]):
    @converts("prices")
    @staticmethod
    def to_cents(euros: int) -> int:
        return 100 * euros


class Walked(Euros, name="prices", version=2, earlier=[Euros]):
    """Its `migrate` walks the whole table, so a forked copy computes the new state."""

    shops: dict[str, NumberedShop]  # the leader must store the ids before `migrate` reads them

    @converts("prices")
    @staticmethod
    def to_cents(euros: int) -> int:
        return 100 * euros

    def migrate(self, version: int) -> None:
        self.notes["dearest"] = str(max(self.prices.values()))
        self.notes["town"] = self.shops["main"].town


@pytest.mark.parametrize(
    ("release", "new_notes"),
    [(Converted, {}), (Walked, {"dearest": str(100 * (COUNT - 1)), "town": "Bath"})],
)
def test_items_keep_their_order_and_expiry(
    tmp_path: Path, release: type[Euros], new_notes: dict[str, str]
) -> None:
    address = f"127.0.0.1:{free_port()}"
    with Node("1", address, folder=tmp_path, machines=[Euros]) as node:
        node[Euros].fill().get()
    with Node("1", address, folder=tmp_path, machines=[release]) as node:
        prices, notes = eventually(lambda: node[release].contents().get(), ignoring=(TryAgain,))
        lifetimes = node[release].lifetimes().get()
    assert list(prices.items()) == [(item, 100 * item) for item in range(COUNT)]
    assert notes == {"shop": "open", **new_notes}
    assert lifetimes == pytest.approx(dict.fromkeys(EXPIRING, HOUR_SECONDS), rel=0.1)
