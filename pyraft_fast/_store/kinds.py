"""Tells code that runs without the user's program, such as `restore`, what kind a machine is.

A restore must adjust the counters of our ready-made machines (`counters`), and all timers. It
cannot recognize them by their data: a program's own machine may have `entries`, `names` and a
`version`, just like our `Config`.

So the leader, which has the class, records the kind in the catalog (`agreement.MACHINES`). Levels
before 10 have no such record.
"""

from typing import Final

import msgspec

# During a migration, "shop.orders@spare" holds the next or previous contents of "shop.orders".
SPARE: Final = "@spare"
TASK_LOCK: Final = "leader-tasks"  # a reserved name, so its kind is known without a class


class Kinds(msgspec.Struct, frozen=True, omit_defaults=True):
    """The kind of a machine and of its fields."""

    machine: str = ""  # the ready-made class that it derives from, if `counters.COUNTERS` has that
    timers: list[str] = []  # the fields that are `Timers`


class RecordedKinds(msgspec.Struct, frozen=True):
    """The fields of a catalog entry that a restore and a purge need. Others are ignored."""

    version: int = 0
    schema: dict[str, msgspec.Raw] = {}
    kinds: Kinds | None = None
    problem: str = ""

    def has_timers(self, field: str) -> bool | None:
        """Whether a field is a `Timers`.

        Returns None if the catalog does not say, as for a new field during a rolling upgrade.
        """
        if self.kinds is None or field not in self.schema:
            return None
        return field in self.kinds.timers


def read_kinds(entry: bytes | None) -> RecordedKinds:
    """Decode an entry of the catalog. None stands for a machine that has none."""
    return RecordedKinds() if entry is None else msgspec.json.decode(entry, type=RecordedKinds)


def split_store_name(store_name: str) -> tuple[str, str]:
    """Split a store's name into machine and table: "shop.orders" gives ("shop", "orders").

    The store "shop" holds the fields that are not tables, and gives ("shop", "").
    """
    machine, _, table = store_name.removesuffix(SPARE).partition(".")
    return machine, table
