"""The data that a program brings along to a new cluster, as programs for pyraft do.

These are values that it has put into `node.data` before the start. Or they are a snapshot of
pyraft, given with the flag `-l`, plus the writes that pyraft has logged since. Either way they
become the new cluster's first snapshot.

We only write that snapshot to a file of its own (LOAD; see `restore`), and leave any log
alone. Consensus uses the file if the node has no log and founds a cluster. If it has a log or
joins an existing cluster, it takes its data from there, and consensus deletes the file.
"""

import os
from collections.abc import Callable
from typing import Any, Protocol, cast

from pyraft_fast._commands.spec import SPECS
from pyraft_fast._config.settings import INITIAL_VALUES, Settings
from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._server.process.restore import has_log, pyraft_items, restored, write_first
from pyraft_fast._storage import names, pyraft_files
from pyraft_fast._store import rules
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.store import Store
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError, RaftException, StartError, StorageError


class StartingNode(Protocol):
    """The parts of a `RaftNode` that are used here."""

    @property
    def nid(self) -> str: ...
    @property
    def settings(self) -> Settings: ...
    @property
    def store(self) -> Store: ...
    @property
    def data(self) -> object: ...
    def log_warn(self, msg: str) -> None: ...


class ReplayingNode(StartingNode, Protocol):
    """A node with its handlers, which a replay of pyraft's log needs."""

    def get_handler_func(self, name: str, worker_offset: int) -> Callable[..., Any] | None: ...


def keep_first_data(node: StartingNode, loaded: str) -> None:
    """Write the program's initial data, if any, as the snapshot that founds a new cluster.

    A starting node calls this before it clears its store, unless the store holds applied entries.

    With `-l BACKUP`, `node.load` has run before, and `loaded` is the backup's path. If the node had
    no log, `node.load` has converted the backup, and put its size and checksum in `settings.load`.
    Otherwise it has left `settings.load` empty.

    Raises StartError.
    """
    settings, store = node.settings, node.store
    try:
        # pyraft's files have names like ours, so they must leave the folder. `loaded` stays valid:
        # if `node.load` has run, it has moved them already, and has given us the new path.
        if pyraft_files.set_aside(settings.folder, node.nid):
            kept = os.path.join(settings.folder, pyraft_files.KEPT)
            node.log_warn(f"moved pyraft's files to {kept}; only -l SNAPSHOT loads their data")

        if settings.load and pyraft_files.is_pyraft_file(loaded):
            # `node.load` has converted only pyraft's snapshot. We replace that result with one that
            # includes the logged writes, which need the program's handlers.
            _replay(cast(ReplayingNode, node), loaded)
        elif settings.load or not node.data or settings.group_number:
            # `-l` takes precedence over `node.data`. If the keys are sharded over several Raft
            # groups, only group 0 gets `node.data`.
            return
        else:
            os.makedirs(settings.folder, exist_ok=True)
            has_snapshot = names.snapshots(os.listdir(settings.folder), node.nid)
            if has_snapshot or has_log(settings.folder, node.nid):
                return
            if restored(settings.folder, node.nid):
                return  # `pyraft-fast restore` has put a backup into the file that we would write
            settings.load = INITIAL_VALUES  # tells consensus that our snapshot is there
        write_first(store, settings.folder, node.nid)
    except CommandError as error:
        raise StartError(f"node.data cannot be stored: {error}") from None
    except (OSError, StorageError) as error:
        raise StartError(str(error)) from None
    finally:
        store.version = 0  # the last applied index, which `store.begin` in `_replay` has raised


def _replay(node: ReplayingNode, path: str) -> None:
    """Load a snapshot of pyraft, and run the writes that follow it through today's handlers."""
    node.store.clear()
    # `clear` has reset the level. pyraft has acknowledged these writes and kept the changes of
    # those that failed. So they run at the last level that neither undoes nor refuses them.
    node.store.agree(Agreement(level=rules.JOURNAL - 1))
    found = pyraft_files.read(path)
    for item in pyraft_items(path, found):
        node.store.load_item(*item)

    # `seconds` is the write's Unix time, and `offset` selects its handler table.
    for index, seconds, offset, words in pyraft_files.writes_after(path, found.meta):
        node.store.begin(round(seconds * 1000))
        # These concern the old cluster's nodes, and not its data.
        if words[0].lower() in ("add_node", "del_node", "shutdown"):
            continue
        function = node.get_handler_func(words[0], offset)
        if function is None:
            raise StartError(
                f"entry {index} of pyraft's log is {words[0]!r:.100}, a command that this program "
                "lacks; add its handler, or one that does nothing if you can do without its writes"
            )
        begin_entry(node.store.level)
        try:
            is_built_in = getattr(SPECS.get(words[0].lower()), "function", None) is function
            if not is_built_in:
                # Check the values that it stores, as for any write handler.
                function = writing(function, node.store, words[0].lower())
            function(node, words)
        except RaftException as error:  # pyraft also logs the commands that their handlers reject
            node.log_warn(f"entry {index} of pyraft's log, {words[0]!r:.100}, failed: {error}")
        except Exception as error:  # the write may well have been acknowledged
            raise StartError(
                f"entry {index} of pyraft's log, {words[0]!r:.100}, raises {error!r}; correct its "
                "handler. If it failed under pyraft too, let the handler raise RaftException"
            ) from error
        finally:
            end_entry()
    node.store.databases.finish_checks()
    node.store.agree(Agreement(level=LEVEL))
