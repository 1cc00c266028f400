"""A program whose types release 0.11 stores in its own way."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any, Final, TypedDict

from pydantic import BaseModel

from pyraft_fast import Machine, raft, read, write


@dataclass
class Seat:
    holder: str | None = None


class Marks(TypedDict, extra_items=int):
    name: str


class Patch(BaseModel):
    name: str = ""
    mail: str = ""


type Seats = dict[str, Seat]
type Sales = dict[tuple[date, int], float]
type Digest = bytes


class Venue[T = Decimal](Machine):
    LIMIT: Final[int] = 100
    seats: Seats
    sales: Sales
    posters: Final[dict[int, bytes]] = {}
    unused: Seats
    boxes: dict[str, frozendict[str, Seat]]
    prices: dict[str, T]
    notes: dict[str, Any]
    marks: dict[str, Marks]
    patches: dict[str, Patch]
    count: int = 0

    @write
    def add(self, name: str, digest: Digest) -> int:
        """Loses nothing in any release."""
        self.count += 1
        self.seats[name] = Seat(name)
        self.sales[date(2027, 1, 1), self.count] = 1.5
        self.posters[self.count] = digest
        self.boxes[name] = frozendict(left=Seat(), right=Seat(name))
        self.prices[name] = Decimal("9.50")
        self.notes[name] = {"tags": [name]}
        self.marks[name] = {"name": name}
        self.patches[name] = Patch(name=name)
        return len(self.seats)

    @write
    def edit(self, name: str) -> None:
        """Release 0.11 loses both changes."""
        self.boxes[name]["left"].holder = name
        self.marks[name]["maths"] = 14

    @write
    def note(self, name: str) -> None:
        """Release 0.11 stores a list with a text."""
        self.notes[name] = (Decimal(1),)

    @write
    def fill(self, first: int) -> int:
        """Two calls are more than one value can hold."""
        self.seats.update({str(first + number): Seat("x" * 1000) for number in range(600)})
        return len(self.seats)

    @read
    def show(self, name: str) -> list[str]:
        tables = self.seats, self.boxes, self.prices, self.notes, self.marks, self.patches
        return [repr(table.get(name)) for table in tables]

    @read
    def rest(self) -> str:
        return repr((self.LIMIT, self.count, self.sales, self.posters, self.unused))


@raft.write_handler
def everywhere(node: Any, command: str, *words: str) -> Any:
    """Let every node run a write, now and in each replay."""
    name = f"venue.{command}"
    return node.worker.handler[name][0](node, [name, *words])


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Venue], handlers=[everywhere]).run())
