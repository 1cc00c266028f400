"""Records and machines that change from one release to the next."""

import re
from dataclasses import make_dataclass
from enum import Enum
from types import FunctionType
from typing import Any

from pyraft_fast import write
from tests.unit.machines.bench import Bench, machine


def account(*fields: Any, **options: Any) -> Any:
    return make_dataclass("Account", [("cents", int), *fields], **options)


def renamed(function: Any, name: str) -> Any:
    """A copy of a converter, whose own name says that it is meant to run again."""
    copy = FunctionType(function.__code__, function.__globals__, name, None, function.__closure__)
    copy.__annotations__ = function.__annotations__
    return copy


def holding(kind, value) -> Bench:
    bench = Bench(machine({"t": dict[str, kind]})).migrate()
    bench(lambda m: m.t.update(a=value))
    return bench


def release(before: Bench, fields: dict[str, Any], body: Any = (), **options: Any) -> Bench:
    """The next version of a machine, with the data of `before` and not yet migrated."""
    old = before.lineage.newest.shape
    kind = machine(fields, body, version=old.version + 1, earlier=[old.kind], **options)
    return Bench(kind, before=before)


def renting(members, since=None, **options):
    """A machine with an enum that is only an argument."""

    def rent(self, kind):
        return kind.name

    rent.__annotations__ = {"kind": Enum("Kind", members), "return": str}
    return machine({"n": int}, {"n": 0, "rent": write(since=since)(rent)}, **options)


def advised_line(refusal: str) -> str:
    """The text that a refusal tells the author to put into `accepts`."""
    (line,) = re.findall(r"`accepts=\['(.*?)'\]`", refusal)
    return line
