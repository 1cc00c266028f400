"""A read-only copy of a machine in the caller's own process, made from a backup.

A report or a script can then read all of a machine's data without keeping a node busy:

    with open_snapshot("backup.snap", Orders) as orders: ...

No node is started. We load the machine's stores from the file, and the catalog says which version
wrote them. If the caller's class is newer, we migrate the copy in memory. The file never changes.
"""

import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from datetime import datetime
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, NoReturn

from pyraft_fast._commands.upgrades import raise_old_level
from pyraft_fast._ipc.spawn import interpreter
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._storage.barrier import restored_fingerprint
from pyraft_fast._storage.inputs import unpacked
from pyraft_fast._storage.names import NodeFile, nids, restored_nids
from pyraft_fast._storage.snapshot import read_items, read_meta
from pyraft_fast._store.agreement import MACHINES, read_agreement
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._store.store import Store
from pyraft_fast.errors import CommandError, ConfigError, StorageError
from pyraft_fast.machines._classes.machine import Machine, NothingYet
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._versions.catalog.catalog import stores_of
from pyraft_fast.machines._versions.serving.lineage import Lineage
from pyraft_fast.machines._versions.serving.steps import Step

logger = get_logger(__name__)

PROGRESS_ITEMS: Final = 4096  # items between two updates of the progress line
WARNING: Final = "warning: "  # begins such a line of `restore`


@contextmanager
def open_snapshot[M: Machine](
    source: str | os.PathLike[str],
    machine: type[M],
    *others: type[Machine],
    until: datetime | None = None,
    program: str | None = None,
    accept_changes: bool = False,
) -> Iterator[M]:
    """A read-only copy of a machine, from a backup file, an archive or a node's folder.

    It has the machine's fields, indexes and reads. `others` are the machines that those reads use.
    For a folder, the options mean what they do for `pyraft-fast restore`. Its warnings go to
    our logger.
    """
    with ExitStack() as stack:
        path = restored_in(os.fspath(source))
        if os.path.isdir(path):
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="pyraft-fast-"))
            path = _restore(path, folder, until, program, accept_changes)
        elif until is not None:
            raise ConfigError(f"{path} is one moment; `until` needs an archive or a node's folder")
        copy = read_copy(stack.enter_context(unpacked(path)), machine, others)

    # The copy is in memory, so any temporary files are gone before the caller's block begins.
    with copy as found:
        yield found


def restored_in(path: str) -> str:
    """The snapshot in a folder that `restore` has made and no node has used yet, or else `path`."""
    listed = os.listdir(path) if os.path.isdir(path) else []
    restored = [nid for nid in restored_nids(listed) if restored_fingerprint(path, nid)]
    if len(restored) == 1 and not nids(listed):
        return NodeFile.LOAD.path(path, restored[0])
    return path


def _restore(
    source: str, folder: str, until: datetime | None, program: str | None, accepts_changes: bool
) -> str:
    """Replay the log in `source` into a snapshot in `folder`, and return that file's path.

    A replay may run the user's program, so it gets a process of its own. Raises StorageError.
    """
    flags = ["-i", "copy", "--dir", folder]  # "copy" is a node id, and part of the file's name
    if program:
        flags += ["--program", program]
    if until is not None:
        flags += ["--until", until.isoformat()]
    if accepts_changes:
        flags.append("--accept-changes")
    command = [interpreter(), "-m", "pyraft_fast", "restore", *flags, "--", source]

    with ProgressLine(sys.stderr) as progress:
        progress.show(f"replaying {source}")
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise StorageError(done.stderr.strip())
    for line in done.stderr.splitlines():
        if line.startswith(WARNING):
            logger.warning("%s: %s", source, line.removeprefix(WARNING))
    return NodeFile.LOAD.path(folder, "copy")


@contextmanager
def spooled(pieces: Iterable[bytes]) -> Iterator[str]:
    """The path of a temporary file with these bytes."""
    with tempfile.NamedTemporaryFile(prefix="pyraft-fast-") as file:
        file.writelines(pieces)
        file.flush()
        yield file.name


def read_stores(path: str, is_wanted: Callable[[str], bool]) -> Store:
    """Load the catalog, and each store whose name `is_wanted`. Raises StorageError.

    The result is an empty main store, whose `databases` hold them. MACHINES is the catalog's name.
    """
    meta = read_meta(path)
    main = Store()
    main.begin(meta.time_ms)  # items expire by the time of the backup, not by today's

    # In the file, a DATABASE item names the store to which the following items belong. `store` is
    # None while we skip items: those of the main store, which come first, and of unwanted ones.
    store = None
    with ProgressLine(sys.stderr) as progress:
        for count, (key, code, value, deadline_ms) in enumerate(read_items(path)):
            if code == DATABASE:
                is_kept = isinstance(key, str) and (key == MACHINES or is_wanted(key))
                store = main.databases.load(key, value) if is_kept else None
            elif store is not None:
                store.load_item(key, code, value, deadline_ms)
            if count % PROGRESS_ITEMS == PROGRESS_ITEMS - 1:
                progress.show(f"loading: {count + 1:,} items", count, meta.keys)

    # We must read the data by the rules of the level that the cluster had agreed on.
    if meta.agreement:
        main.agree(read_agreement(meta.agreement))
    main.moments.load(meta.moment_us)
    return main


def read_copy[M: Machine](
    path: str, machine: type[M], others: Iterable[type[Machine]]
) -> AbstractContextManager[M]:
    """Load a backup, and migrate it to these classes. Returns a context manager for `machine`.

    Raises ConfigError if the copy would have made-up values, for which the cluster stores others.
    """
    kinds: list[type[Machine]] = [machine, *others]
    machines, checksum = _migrated(path, kinds)
    if checksum is not None:
        # Converters may make up ids or times, which only a second run shows.
        del machines
        machines, again = _migrated(path, kinds)
        if again != checksum:
            raise ConfigError(
                "the migration to these classes gives other values each time, so the copy would "
                "not have the cluster's: use the classes that wrote the backup, or a later backup"
            )
    for kind in kinds:
        _seal(machines.find(kind))
    return _reading(machines.find(machine))


def _migrated(path: str, kinds: list[type[Machine]]) -> tuple[Machines, int | None]:
    """Load and migrate a backup. If any version has changed, also return the data's checksum."""
    names = [kind.machine_name for kind in kinds]
    # A store's name is that of its machine, perhaps `@` and a version, and perhaps `.` and a field.
    store = read_stores(path, lambda title: title.partition(".")[0].partition("@")[0] in names)

    machines = machines_over(store, kinds)
    versions = [*map(machines.versions.stored_version, names)]
    if not versions[0]:
        known = ", ".join(sorted(store.databases.enter(MACHINES).data)) or "none"
        raise ConfigError(f"the data have no machine {names[0]!r}; they have {known}")

    _migrate(machines, store)
    pairs = zip(names, versions, strict=True)
    changed = [name for name, old in pairs if 0 < old != machines.versions.stored_version(name)]
    if not changed:
        return machines, None
    stores = [part for name in changed for part in stores_of(store.databases, name)]
    return machines, sum(hash(repr(item)) for part in stores for item in part.dump_items())


def machines_over(store: Store, kinds: Iterable[type[Machine]]) -> Machines:
    """These machines, with the state in a store that belongs to no node."""
    # `Machines` expects a node, but here it needs only these parts of one.
    worker = SimpleNamespace(handler={})
    machines = Machines(SimpleNamespace(store=store, random=random.Random(), worker=worker))
    machines.add(*kinds)
    return machines


def _migrate(machines: Machines, store: Store) -> None:
    """Apply the log entries with which a cluster would bring the data to the newest classes."""
    versions = machines.versions
    versions.read_only()
    raise_old_level(store)
    for lineage in versions.in_order():
        for words in versions.local_entries(lineage):
            step = Step.parse(words)
            if step.action == "fill":
                _refuse_generated(lineage, *step.arguments)
            versions.apply(None, words)  # a handler, which does not use its `node` argument
            raise_old_level(store)  # it may have waited for this step


def _refuse_generated(lineage: Lineage, store_name: str, items: list[Any]) -> None:
    """Raise ConfigError if completing these items has run one of the program's factories."""
    views = lineage.releases[lineage.active].views
    view = next(view for view in views if view.store_name == store_name)
    notes = noting()
    for name in items[::3]:
        view.form_of(name).fetch(view.with_first_defaults(name, view.data[name]), notes)
        if notes.lacks_generated:
            raise ConfigError(
                f"{store_name}[{name!r:.100}] lacks a field whose default comes from a factory, so "
                "the copy would make it up: leave that field out of the class, or use a backup "
                "from after the cluster has stored it"
            )


def _seal(machine: Machine) -> None:
    """Make a machine's writes raise, and its blocking reads return at once.

    Otherwise a write that changes an item in place would seem to work.
    """

    def refuse(name: str, *_: Any, **__: Any) -> NoReturn:
        raise CommandError(f"a snapshot is read-only: call {name} on the cluster")

    def read(method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        try:
            return method(*args, **kwargs)
        except NothingYet as waiting:
            # The read wants to wait for a change. None will come, so answer as after its timeout.
            return waiting.otherwise

    for name, method in shape_of(type(machine)).methods.items():
        if method.is_write:
            vars(machine)[name] = partial(refuse, name)
        elif hasattr(machine, name):
            vars(machine)[name] = partial(read, getattr(machine, name))


@contextmanager
def _reading[M: Machine](machine: M) -> Iterator[M]:
    """Keep a read transaction open, so that the block can use the machine's fields directly."""
    transaction = machine._work
    transaction.is_snapshot = True  # or it would keep the decoded values until the block ends

    # The flags are `is_write` and `may_wait`. The second would record all that is read, in order to
    # wake a blocked command, but this copy never changes.
    transaction.begin(f"a snapshot of {machine.machine_name}", False, False)
    try:
        yield machine
    finally:
        transaction.end()
