"""The catalog: a replicated store that holds the version and schema of each machine's state."""

from __future__ import annotations

import re
import zlib
from typing import Any

import msgspec

from pyraft_fast._commands.state.agreement import MACHINES
from pyraft_fast._commands.state.databases import Databases
from pyraft_fast._commands.state.kinds import Kinds
from pyraft_fast._commands.state.store import Store
from pyraft_fast.machines._classes.shape import VERSION
from pyraft_fast.machines._versions.problems import Problem, read_problem
from pyraft_fast.machines._versions.schema import Labels, Schema


class CatalogEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One machine's entry in the catalog."""

    version: int = 0
    schema: Schema = {}
    serial: int = 0  # counts changes; a step takes effect only at the serial it was made for
    converting: dict[str, int] = {}  # tables that are being converted, with their cursors
    is_frozen: bool = False  # writes are refused while the leader runs `migrate`
    spare: list[str] = []  # stores that hold no live data and are to be emptied
    needs: dict[str, int] = {}  # the versions of other machines that this version came with
    backup: str = ""  # where the snapshot from before the last migration is
    problem: str = ""  # why the last step failed
    labels: dict[str, Labels] = {}  # by field
    defaults: dict[str, bytes] = {}  # of single values, as they were when the field appeared
    complete: list[str] = []  # the fields whose values are known to have every default stored
    first_defaults: dict[str, dict[str, bytes]] = {}  # of the others, by field and path
    is_computed: bool = False  # the tables that are being converted have their values in a store
    former: list[int] = []  # checksums of the other schemas that this version has had
    removed: Schema = {}  # fields that are no longer declared, but whose data stay, by path
    drops: list[str] = []  # the paths in the `drops` of the recorded class
    dropped: list[str] = []  # the paths in `drops` whose data have been deleted
    withdrawn: dict[str, Labels] = {}  # rolled-back enum members, by field or by "command()"
    calls: dict[str, Labels] = {}  # what the arguments of its timers stand for, by command
    # By field and path: is a text a plain `str` in every class so far? The schema does not tell.
    texts: dict[str, dict[str, bool]] = {}
    secrets: list[str] = []  # for `log` to hide: fields, and parameters as in "desk.login 2"
    has_own_codecs: bool = False  # it was recorded at level 9 or later; see `description`
    kinds: Kinds | None = None

    def has(self, kind: Problem) -> bool:
        """Whether its problem is of this kind."""
        return kind in read_problem(self.problem)

    @property
    def schema_with_removed(self) -> Schema:
        """The schema, and the machine's own fields that have only been left behind."""
        return {name: kind for name, kind in self.removed.items() if "." not in name} | self.schema

    def withdrawn_from(self, field: str) -> Labels:
        """The withdrawn members that a field may hold, except those of data that were dropped.

        Unlike the paths in `removed`, theirs name the class in a union, as in "[](Dog).breed".
        """
        removed = tuple(f"{_bare(path)}{end}" for path in self.removed for end in ".[")
        return {
            path: names
            for path, names in self.withdrawn.get(field, {}).items()
            if path in self.labels.get(field, {}) or f"{_bare(field + path)}.".startswith(removed)
        }

    def but(self, **changes: Any) -> CatalogEntry:
        """A copy with some fields changed."""
        return msgspec.structs.replace(self, **changes)

    def encode(self) -> bytes:
        """For the store and for log entries."""
        return msgspec.json.encode(self, order="deterministic")


def _bare(path: str) -> str:
    """The common part of a path and its label; see `places.Step`."""
    return re.sub(r"(\[\d+\])+(?=\.)", "", re.sub(r"(?<!keys)\(.*?\)", "", path))


def decode(data: bytes | None) -> CatalogEntry:
    """The entry that `encode` wrote, or an empty one for None."""
    return CatalogEntry() if data is None else msgspec.json.decode(data, type=CatalogEntry)


def checksum(value: Any) -> int:
    """A number for plain data that is the same in every process."""
    return zlib.crc32(msgspec.json.encode(value, order="deterministic"))


def entry_of(databases: Databases[Store], machine: str) -> CatalogEntry:
    """The entry of a machine."""
    return decode(databases.enter(MACHINES).data.get(machine))


def stores_of(databases: Databases[Store], machine: str) -> list[Store]:
    """The stores with a machine's fields and tables, whichever class wrote them."""
    titles = [title for title in databases.titles_of(machine) if "@" not in title]
    return [*map(databases.enter, sorted(titles))]


def stored_version(databases: Databases[Store], machine: str) -> int:
    """The version of a machine's state, with or without an entry; 0 if it has no state yet."""
    stated = entry_of(databases, machine).version or databases.enter(machine).data.get(VERSION)
    return stated or int(any(store.data for store in stores_of(databases, machine)))


def removed_with_data(databases: Databases[Store], machine: str) -> list[str]:
    """The paths of the removed fields that may still have data, such as "users[].phone"."""
    filled = {store.number for store in stores_of(databases, machine) if store.data}
    paths = []
    for path in sorted(entry_of(databases, machine).removed):
        field = re.split(r"[.[]", path)[0]
        if f"{machine}.{field}" in filled or field in databases.enter(machine).data:
            paths.append(path)
    return paths
