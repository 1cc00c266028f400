"""The catalog: a replicated store that holds the version and schema of each machine's state.

Stored values do not say which class wrote them, and the next release may not have that class. So
the catalog keeps all that a node needs to judge its own classes, and all that a new leader needs to
carry on with a migration. Only the log entries in `steps` change it.
"""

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
    """One machine's entry in the catalog.

    It is stored as JSON that other releases read too, so its fields must keep their names.
    """

    version: int = 0
    schema: Schema = {}
    serial: int = 0  # counts changes; a step takes effect only at the serial it was made for

    # The tables whose converted values are not all in place, with their progress up to 2**32.
    converting: dict[str, int] = {}
    is_frozen: bool = False  # writes are refused while the leader runs `migrate`
    spare: list[str] = []  # the names of the stores whose spare store is in use
    needs: dict[str, int] = {}  # the versions of other machines that this version came with
    backup: str = ""  # where the snapshot from before the last migration is
    problem: str = ""  # why the last step failed

    labels: dict[str, Labels] = {}  # the meanings of stored enum values and names, by field
    defaults: dict[str, bytes] = {}  # of single values, as they were when the field appeared
    complete: list[str] = []  # the fields whose values are known to have every default stored
    # For the fields that are not complete yet: the defaults that their records get, by path.
    first_defaults: dict[str, dict[str, bytes]] = {}
    # The new values of `converting` wait in spare stores. In old logs, each node converts instead.
    is_computed: bool = False

    # The checksums of this version's earlier schemas. Deploying one of those is a rollback.
    former: list[int] = []
    removed: Schema = {}  # fields that are no longer declared, but whose data stay, by path
    drops: list[str] = []  # the paths in the `drops` of the recorded class
    dropped: list[str] = []  # the paths in `drops` whose data have been deleted
    withdrawn: dict[str, Labels] = {}  # rolled-back enum members, by field or by "command()"
    # The labels of each command's arguments, on which waiting timers and older callers rely.
    calls: dict[str, Labels] = {}
    # By field and path: whether a text has been a plain `str` in every class of this version. The
    # schema does not tell `str` from a type like `HttpUrl`, which rewrites the text that it reads.
    texts: dict[str, dict[str, bool]] = {}
    secrets: list[str] = []  # for `log` to hide: fields, and parameters as in "desk.login 2"
    has_own_codecs: bool = False  # it was recorded at level 9 or later; see `description`
    kinds: Kinds | None = None  # which ready-made machine it is, and its fields of timers

    def has(self, kind: Problem) -> bool:
        """Whether its problem is of this kind."""
        return kind in read_problem(self.problem)

    @property
    def schema_with_removed(self) -> Schema:
        """The schema, and the machine's own fields that have only been left behind."""
        return {name: kind for name, kind in self.removed.items() if "." not in name} | self.schema

    def withdrawn_from(self, field: str) -> Labels:
        """Return the rolled-back enum members that a field's data may still hold.

        Those count whose place is still declared, or lies in a removed field whose data stay.
        """
        declared = self.labels.get(field, {})
        removed_prefixes = tuple(f"{_bare(path)}{end}" for path in self.removed for end in ".[")
        return {
            path: names
            for path, names in self.withdrawn.get(field, {}).items()
            if path in declared or f"{_bare(field + path)}.".startswith(removed_prefixes)
        }

    def but(self, **changes: Any) -> CatalogEntry:
        """A copy with some fields changed."""
        return msgspec.structs.replace(self, **changes)

    def encode(self) -> bytes:
        """For the store and for log entries."""
        return msgspec.json.encode(self, order="deterministic")


def _bare(path: str) -> str:
    """Strip a path of union classes and record positions: "[](Dog).breed" gives "[].breed".

    Labels and schemas spell a path differently in just these, so the results can be compared.
    """
    without_classes = re.sub(r"(?<!keys)\(.*?\)", "", path)
    return re.sub(r"(\[\d+\])+(?=\.)", "", without_classes)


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
    store_names = [
        store_name for store_name in databases.store_names_of(machine) if "@" not in store_name
    ]
    return [*map(databases.enter, sorted(store_names))]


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
