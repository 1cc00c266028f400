"""What the catalog says about a machine to code that runs without its class, such as `restore`.

A program's own machine may have `entries`, `names` and a `version`, just like our `Config`. So the
leader, which has the class, records what the machine is. Levels before 10 have no such record.
"""

from __future__ import annotations

from typing import Final

import msgspec

SPARE: Final = "@spare"  # ends the title of a store that holds a table's next or previous contents


class Kinds(msgspec.Struct, frozen=True, omit_defaults=True):
    """The kind of a machine and of its fields."""

    machine: str = ""  # a key of `counters.COUNTERS` if it derives from that class of ours
    timers: list[str] = []  # the fields that are `Timers`


class RecordedKinds(msgspec.Struct, frozen=True):
    """That part of a machine's entry in the catalog."""

    version: int = 0
    schema: dict[str, msgspec.Raw] = {}
    kinds: Kinds | None = None

    def has_timers(self, field: str) -> bool | None:
        """Whether a field is one of timers. None if it is not recorded, as during its rollout."""
        if self.kinds is None or field not in self.schema:
            return None
        return field in self.kinds.timers


def read_kinds(entry: bytes | None) -> RecordedKinds:
    """Decode an entry of the catalog. None stands for a machine that has none."""
    return RecordedKinds() if entry is None else msgspec.json.decode(entry, type=RecordedKinds)


def split_title(title: str) -> tuple[str, str]:
    """The machine and the table that a store belongs to. Its single values have the table ""."""
    machine, _, table = title.removesuffix(SPARE).partition(".")
    return machine, table
