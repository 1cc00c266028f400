"""The catalog: a replicated store that holds the version and schema of each machine's state.

Stored values do not say which class wrote them, and the next release may not have that class. So
the catalog keeps all that a node needs to judge its own classes, and all that a new leader needs to
carry on with a migration. Only the log entries in `steps` change it.
"""

import re
import zlib
from typing import Any

import msgspec

from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.databases import Databases
from pyraft_fast._store.kinds import Kinds
from pyraft_fast._store.store import Store
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._versions.catalog.history import History
from pyraft_fast.machines._versions.catalog.problems import Problem, read_problem
from pyraft_fast.machines._versions.schemas.labels import Labels
from pyraft_fast.machines._versions.schemas.schema import Schema, field_of_path


class CatalogEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One machine's entry in the catalog.

    It is stored as JSON that other releases read too, so its fields must keep their names.
    """

    # The version of the state, or 0 if none is recorded yet.
    version: int = 0
    schema: Schema = {}
    serial: int = 0  # counts changes; a step takes effect only at the serial it was made for

    # The tables whose converted values are not all in place. Each has the fraction that is done,
    # scaled so that 2**32 means all.
    converting: dict[str, int] = {}
    is_frozen: bool = False  # writes are refused while the leader runs `migrate`
    spare: list[str] = []  # the names of the stores whose spare store is being loaded or emptied
    # The versions above 1 of the other machines in the release that migrated this one. Shop 2 may
    # rely on the Bank 2 that came with it. With {"bank": 2}, its calls to Bank 2 get TryAgain until
    # Bank has switched too.
    needs: dict[str, int] = {}
    backup: str = ""  # where the snapshot from before the last migration is
    problem: str = ""  # why the migration has failed or waits

    # How enum members and renamed attributes are stored, by field, by path within it, and by their
    # name in the program: {"orders": {"[].state": {"PAID": "2"}}}.
    labels: dict[str, Labels] = {}
    defaults: dict[str, bytes] = {}  # of single values, as they were when the field appeared
    complete: list[str] = []  # the fields whose values are known to have every default stored
    # For the fields that are not complete yet: the defaults that their records' fields had when
    # they were added, by path. Items that lack a field get that default, even if the class has
    # another.
    first_defaults: dict[str, dict[str, bytes]] = {}
    # True if the leader has computed the new values of `converting`, which wait in spare stores.
    # With False, the migration is from an old log, and each node runs the converters itself.
    is_computed: bool = False

    # The checksums of this version's earlier schemas and labels. Deploying one of those is a
    # rollback. A -1 is no checksum. It marks a state from level 2, whose Redis clients keep getting
    # that level's answers from `_legacy`, such as OK for a True inside a tuple.
    former: list[int] = []
    removed: Schema = {}  # fields that are no longer declared, but whose data stay, by path
    drops: list[str] = []  # the paths in the `drops` of the recorded class
    dropped: list[str] = []  # the paths in `drops` whose data have been deleted
    # Numbered enum members that a rollback has taken away. If REFUNDED = 4 is gone, orders may
    # still hold a 4, so a class that gives 4 to another member is refused. The key is a field, or
    # "command()" for the arguments of timers. A new member is also here during its rollout.
    withdrawn: dict[str, Labels] = {}
    # The labels of each command's arguments, on which waiting timers and older callers rely.
    calls: dict[str, Labels] = {}
    # For each string, by field and path: True if every class of this version has declared it as a
    # plain `str`. A class that then declares a type like `HttpUrl` is refused, since that would
    # rewrite the stored strings. The schema cannot show this, because it calls both types "str".
    texts: dict[str, dict[str, bool]] = {}
    # The arguments that the tool `pyraft-fast log` hides when it prints the Raft log. Each is the
    # name of a record's field, or is like "desk.login 2" for that command's second argument.
    secrets: list[str] = []
    # True if `schema` and `labels` describe types as we do from level 9 on. False if they are as in
    # release 0.8, which left more types to pydantic and could not look inside those. A class must
    # be described in the same way before it is compared with this entry.
    has_own_codecs: bool = False
    # The ready-made class that the machine derives from, and the fields that hold timers. A restore
    # from a backup must adjust both, and runs without the program. None below level 10.
    kinds: Kinds | None = None
    stores_secrets: bool | None = None  # as `Description` has it; None below level 11
    history: History | None = None  # None until a class is recorded at level 12
    # False if `schema` and `labels` are those of release 0.11, which sees less of some types, and
    # stores an aliased dict as one value. `renewal` changes that at level 12.
    has_exact_types: bool = False

    def has(self, kind: Problem) -> bool:
        return kind in read_problem(self.problem)

    @property
    def recorded_class(self) -> tuple[Any, ...]:
        return self.version, self.schema, self.labels, self.history

    @property
    def has_options(self) -> bool:
        """Whether the class was recorded with all that level 13 compares."""
        return self.history is not None and self.history.options is not None

    @property
    def schema_with_removed(self) -> Schema:
        """The schema, plus the top-level fields that were removed without dropping their data."""
        return {name: old for name, old in self.removed.items() if "." not in name} | self.schema

    def has_deleted(self, path: str) -> bool:
        """Whether a recorded class has dropped a path, and none has declared it since."""
        return path in self.drops or (self.history is not None and path in self.history.deleted)

    def withdrawn_from(self, field: str) -> Labels:
        """Return the rolled-back enum members that a field's data may still hold.

        A member at "[].state" counts if that path still has labels, or is part of a removed field
        whose data stay. Once `drops` has deleted those data, its number is free again.
        """
        declared = self.labels.get(field, {})
        # The final "." or "[" keeps a removed "orders[].state" from matching "orders[].statement".
        removed_prefixes = tuple(
            f"{common_spelling(path)}{end}" for path in self.removed for end in ".["
        )
        return {
            path: names
            for path, names in self.withdrawn.get(field, {}).items()
            if path in declared or f"{common_spelling(field + path)}.".startswith(removed_prefixes)
        }

    def but(self, **changes: Any) -> CatalogEntry:
        return msgspec.structs.replace(self, **changes)

    def encode(self) -> bytes:
        """Return JSON with sorted keys, so that all nodes store the same bytes."""
        return msgspec.json.encode(self, order="deterministic")


def call_key(command: str) -> str:
    """The key in `withdrawn` for the arguments of the timers that call `command`."""
    return f"{command}()"


def common_spelling(path: str) -> str:
    """Return a path without the parts that labels and schemas spell differently.

    Only a label names the class in a union, as in "[](Dog).breed". Only a schema has the position
    of a NamedTuple's field, as in ".at[0].x". These become "[].breed" and ".at.x".
    """
    # ".keys()" stands for a dict's keys in both spellings, so its parentheses stay.
    without_classes = re.sub(r"(?<!keys)\(.*?\)", "", path)
    return re.sub(r"(\[\d+\])+(?=\.)", "", without_classes)


def decode(data: bytes | None) -> CatalogEntry:
    """The entry that `encode` wrote, or an empty one for None."""
    return CatalogEntry() if data is None else msgspec.json.decode(data, type=CatalogEntry)


def checksum(value: Any) -> int:
    """A number for plain data that is the same in every process."""
    return zlib.crc32(msgspec.json.encode(value, order="deterministic"))


def entry_of(databases: Databases[Store], machine: str) -> CatalogEntry:
    """Return a machine's entry, or an empty one with version 0 if the catalog has none."""
    return decode(databases.enter(MACHINES).data.get(machine))


def stores_of(databases: Databases[Store], machine: str) -> list[Store]:
    """The stores with a machine's fields and tables, whichever class wrote them."""
    # An "@" marks an internal store, such as "shop.orders@spare".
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
    # A named store's `number` is its name, such as "shop.users".
    filled = {store.number for store in stores_of(databases, machine) if store.data}
    paths = []
    for path in sorted(entry_of(databases, machine).removed):
        # We check only whether the top-level field, such as "users", has any data.
        field = field_of_path(path)
        if f"{machine}.{field}" in filled or field in databases.enter(machine).data:
            paths.append(path)
    return paths
