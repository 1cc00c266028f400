"""Loads the stored data of machines into a tool, from a cluster or from files, without classes."""

import argparse
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from pyraft_fast._base.serialization import unpackb
from pyraft_fast._calling.snapshots import read_stores, restored_in, spooled
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._storage.inputs import unpacked
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.kinds import SPARE
from pyraft_fast._store.store import Store
from pyraft_fast._tools.data.connection_flags import (
    client_options,
    default_address,
    explained,
    with_hosts,
)
from pyraft_fast._tools.data.rewind import NEVER, find_moment, write_moment
from pyraft_fast._tools.data.timeline import TIME_HELP, open_history, read_time
from pyraft_fast.client import Client
from pyraft_fast.client._backups import fetch
from pyraft_fast.errors import ConfigError, StorageError
from pyraft_fast.machines._versions.catalog.catalog import entry_of
from pyraft_fast.machines._versions.catalog.history import Display

SOURCE_HELP: Final = "a backup, a node's folder, an archive, or the address of a cluster"
ADDRESS: Final = re.compile(r".*(://.*|:\d+)|[\d, ]+")
BACKUP_RULES: Final = "allkeys +@connection +raft.backup"


def add_source_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags for a source that is a folder."""
    add = parser.add_argument
    add(
        "--until",
        type=read_time,
        metavar="TIME",
        help=f"a folder's data before a time, {TIME_HELP}",
    )
    add("--program", metavar="FILE", help="your program, if a folder's log needs its handlers")
    add("-i", dest="nid", metavar="ID", help="node id, if a folder has several nodes")


@contextmanager
def connected(address: str | None, args: argparse.Namespace) -> Iterator[Client]:
    """A client for the machines of a cluster. With several groups, they are in group 0."""
    members = default_address() if address is None else with_hosts(address)
    options: dict[str, Any] = client_options(members, args) | {"reads": "linearizable"}
    with Client(members, **options) as client:
        if not client.groups():
            yield client
            return
    with Client(members, group=0, **options) as client:
        yield client


def load_machines(source: str | None, args: argparse.Namespace) -> dict[str, StoredMachine]:
    """Load the machines of a file, a folder or a cluster. Raises RaftException."""
    with _snapshot_of(source, args) as path:
        return machines_in(read_stores(path, lambda title: not title.startswith("@")))


def machines_in(store: Store) -> dict[str, StoredMachine]:
    """The machines that a store's catalog describes, by name."""
    return {
        name: StoredMachine(store, name) for name in sorted(store.databases.enter(MACHINES).data)
    }


@contextmanager
def _snapshot_of(source: str | None, args: argparse.Namespace) -> Iterator[str]:
    path = restored_in(source or "")
    if os.path.isdir(path):
        with tempfile.TemporaryDirectory(prefix="pyraft-fast-") as folder:
            yield _replayed(path, args, os.path.join(folder, "snapshot"))
        return

    if args.until is not None or args.program:
        raise ConfigError("--until and --program need a node's folder or an archive")
    if path and (os.path.exists(path) or not ADDRESS.fullmatch(path)):
        with unpacked(path) as plain:
            yield plain
        return

    with (
        explained(BACKUP_RULES),
        connected(source, args) as client,
        ProgressLine(sys.stderr) as progress,
        spooled(fetch(client, progress)) as path,
    ):
        progress.clear()
        yield path


def _replayed(folder: str, args: argparse.Namespace, path: str) -> str:
    """Write a folder's data to the snapshot `path`, and return that."""
    history = open_history(folder, args.nid)
    try:
        moment = find_moment(history, NEVER, NEVER if args.until is None else args.until)
    finally:
        sys.stderr.writelines(f"warning: {text}\n" for text in history.warnings)
    with ProgressLine(sys.stderr) as progress:
        progress.show(f"replaying {folder}")
        write_moment(history, moment, args.program, False, path)
    return path


def in_order(names: Iterable[str], declared: list[str]) -> list[str]:
    """Sort names as the program declares them. Any others come last."""
    ranks = {name: at for at, name in enumerate(declared)}
    return sorted(names, key=lambda name: ranks.get(name, len(ranks)))


class StoredMachine:
    """The data of one machine, still encoded. Fields have the names under which they are stored."""

    def __init__(self, store: Store, name: str) -> None:
        self.name = name
        self.entry = entry_of(store.databases, name)
        history = self.entry.history
        self.display = Display() if history is None else history.display
        self._databases = store.databases

        # Like `state`, we show a field without an annotation only once a write has assigned it. The
        # same goes for a `Final` one, whose value is otherwise in the class.
        assigned = self._databases.enter(name).data
        unannotated = {} if history is None else history.unannotated
        unrecorded = {*unannotated, *self.display.constants}
        schema = self.entry.schema | unannotated
        self.schema = {
            field: schema[field]
            for field in in_order(schema, self.display.orders.get("", []))
            if not field.startswith("@") and (field in assigned or field not in unrecorded)
        }

    def value_of(self, field: str) -> Any:
        """A single value, or its default. It is None if it has neither."""
        stored = self._databases.enter(self.name).data.get(field)
        default = self.entry.defaults.get(field)
        return unpackb(default) if stored is None and default is not None else stored

    def count_of(self, field: str) -> int:
        """The number of items in a dict, including expired ones."""
        return len(self._databases.enter(f"{self.name}.{field}").data)

    def items_of(self, field: str) -> dict[str, Any]:
        """The items of a dict that have not expired, by name. Raises StorageError."""
        table = self._databases.enter(f"{self.name}.{field}")
        items = dict(table.data.pairs())
        if field in self.entry.converting:
            if not self.entry.is_computed:
                raise StorageError(
                    f"{self.name}.{field} is in the middle of a migration: let your program "
                    "finish that, for example with `pyraft-fast dev --backup`"
                )
            # After a migration's switch, the converted values wait in a spare store for a while.
            converted = self._databases.enter(f"{self.name}.{field}{SPARE}").data
            items.update((name, stored) for name, stored in converted.pairs() if name in items)
        if table.has_due:
            return {name: items[name] for name in table.live_keys()}
        return items

    @property
    def timer_fields(self) -> list[str]:
        """The fields that are `Timers`."""
        return [] if self.entry.kinds is None else self.entry.kinds.timers

    @property
    def shift_ms(self) -> int:
        """The wall clock minus the log's clock."""
        return self._databases.enter(0).shift_ms

    def end_ms_of(self, field: str, name: str) -> int | None:
        """An item's deadline in epoch milliseconds, if it has one."""
        table = self._databases.enter(f"{self.name}.{field}")
        deadline = table.deadlines.get(name)
        return None if deadline is None else table.date_ms(deadline)
