"""Three releases of one machine: a renamed field, a changed type, a removed command, a way back."""

from dataclasses import dataclass

from pyraft_fast import Index, Machine, Table, converts, read, write


@dataclass
class OldSeat:
    euros: int
    owner: str | None = None


@dataclass
class Seat:
    cents: int
    buyer: str | None = None


class First(Machine, name="seats"):
    seats: Table[str, OldSeat]

    @write
    def add(self, id: str, euros: int) -> None:
        self.seats.setdefault(id, OldSeat(0)).euros += euros

    @write
    def fill(self, start: int, stop: int) -> None:
        for number in range(start, stop):
            self.seats[f"s{number}"] = OldSeat(number, "ann")

    @read
    def cents(self, *ids: str) -> list[int]:
        return [self.seats[id].euros * 100 if id in self.seats else 0 for id in ids]


class Second(Machine, name="seats", version=2, earlier=[First]):
    places: Table[str, Seat]
    by_price: Index[Seat] = Index("places", "cents", sums="cents")

    @converts("places", source="seats")
    @staticmethod
    def to_cents(old: OldSeat) -> Seat:
        if old.euros < 0:
            raise ValueError("a negative price")
        return Seat(old.euros * 100, old.owner)

    @write
    def add(self, id: str, cents: int) -> None:
        self.places.setdefault(id, Seat(0)).cents += cents

    @read(since=1)
    def cents(self, *ids: str) -> list[int]:
        return [self.places[id].cents if id in self.places else 0 for id in ids]

    @read
    def dearest(self) -> list[Seat]:
        return self.by_price.values(limit=1, reverse=True)


class Third(Machine, name="seats", version=3, earlier=[Second]):
    """Goes back to euros, with a `migrate` that walks the whole table."""

    seats: Table[str, OldSeat]
    places: Table[str, Seat]

    def migrate(self, version: int) -> None:
        for id, seat in self.places.items():
            self.seats[id] = OldSeat(seat.cents // 100, seat.buyer)
        self.places.clear()

    @write
    def add(self, id: str, euros: int) -> None:
        self.seats.setdefault(id, OldSeat(0)).euros += euros

    @read(since=1)
    def cents(self, *ids: str) -> list[int]:
        return [self.seats[id].euros * 100 if id in self.seats else 0 for id in ids]


@dataclass
class RenamedSeat:
    euros: int
    buyer: str | None = None


class Renamed(First, name="seats"):
    """Renames an optional field without a new version."""

    seats: Table[str, RenamedSeat]


RELEASES = {1: First, 2: Second, 3: Third}
EURO = {1: 1, 2: 100, 3: 1}  # in the unit of each version's `add`
