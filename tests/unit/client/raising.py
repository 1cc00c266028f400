"""A machine whose commands raise all kinds of exceptions."""

import dataclasses
import errno
import json
from decimal import Decimal
from typing import Any

from pyraft_fast import Machine, RaftException, read, write


class Overdrawn(ValueError):
    """Its arguments differ from `args`, and it has a `code` that is not Redis'."""

    code = 402

    def __init__(self, account: str, *, missing: Decimal) -> None:
        super().__init__(f"{account} lacks {missing}")
        self.account, self.missing = account, missing
        self.tried = {"at": (1, 2), "with": [b"\xff", None]}


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    days: int


class Final(LookupError):
    def __init_subclass__(cls) -> None:
        raise TypeError("this class is final")


class Closed(RaftException):
    """It has no code of its own."""


class Full(RaftException):
    code = "FULL"

    def __init__(self, seats: int) -> None:
        super().__init__(f"all {seats} are taken")
        self.seats = seats


def fail(how: str) -> Any:
    if how == "json":
        json.loads("{")
    raise {
        "value": ValueError("too much", 5),
        "key": KeyError("ann"),
        "own": Overdrawn("ann", missing=Decimal("1.50")),
        "file": FileNotFoundError(errno.ENOENT, "no such file", "a.txt"),
        "timeout": TimeoutError("too slow"),
        "frozen": Frozen(3),
        "final": Final("never"),
        "stop": StopIteration(),
        "exit": SystemExit(3),
        "closed": Closed("on Sundays"),
        "full": Full(7),
        "long": ValueError("x" * 30_000),
    }[how]


class Raiser(Machine):
    @write
    def change(self, how: str) -> None:
        fail(how)

    @read
    def look(self, how: str) -> None:
        fail(how)
