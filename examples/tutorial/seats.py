from pyraft_fast import Machine, read, write


class Taken(ValueError):
    """Somebody else has the seat."""


class Seats(Machine):
    owners: dict[str, str]

    @write
    def book(self, seat: str, name: str) -> str:
        owner = self.owners.setdefault(seat, name)
        if owner != name:
            raise Taken(f"{owner} has seat {seat}")
        return owner

    @read
    def owner(self, seat: str) -> str | None:
        return self.owners.get(seat)
