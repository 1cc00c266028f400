"""The interface between typed machines and the nodes' agreement on versions.

`machines._versions` and `_server.upgrades` each implement one side, and neither imports the other.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from threading import RLock
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from pyraft_fast._store.agreement import LEVEL_MIN, MACHINES
from pyraft_fast._store.computed import Executor
from pyraft_fast._store.kinds import Kinds
from pyraft_fast._store.rules import COMPUTED_WRITES
from pyraft_fast._store.store import Store
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future

MIGRATE: Final = "migrate"  # begins the name of each log entry that changes the machines' catalog
COMPUTED_STEP: Final = f"{MIGRATE} computed"  # one whose effect the leader's pipeline computes


def has_old_conversion(store: Store) -> bool:
    """Whether a migration that began below COMPUTED_WRITES is still converting items.

    A later level would convert the remaining ones in another way, so the level must wait for it.
    """
    if store.level >= COMPUTED_WRITES:
        return False
    entries = map(msgspec.json.decode, store.databases.enter(MACHINES).data.values())
    return any("converting" in entry for entry in entries)


def raise_old_level(store: Store) -> None:
    """Bring a tool's copy of old data to LEVEL_MIN, if a cluster could rise at this point."""
    if store.level < LEVEL_MIN and not has_old_conversion(store):
        store.agree(store.agreement._replace(level=LEVEL_MIN))


class MachineOffer(NamedTuple):
    """One class of a machine, as a node announces it."""

    code: int  # stands for its schema and migration
    is_usable: bool  # it fits the stored state
    interface: int  # stands for its commands' schemas


type NodeOffers = Mapping[str, Mapping[int, MachineOffer]]  # by machine and version


class MigratingNode(Protocol):
    """The parts of a `RaftNode` that migrations use."""

    @property
    def nid(self) -> str:
        """The node's id."""

    @property
    def data_lock(self) -> RLock:
        """Held while handlers run."""

    def log_info(self, msg: str) -> None: ...
    def log_warn(self, msg: str) -> None: ...
    def log_error(self, msg: str) -> None: ...


class MigrationLoop(Protocol):
    """The parts of the serving thread's event loop that migrations use."""

    def time(self) -> float: ...
    def call_soon(self, callback: Callable[..., object], /, *args: Any) -> object: ...
    def call_later(
        self, seconds: float, callback: Callable[..., object], /, *args: Any
    ) -> asyncio.TimerHandle: ...


class MigrationHost(Protocol):
    """The interface through which migrations use the serving side."""

    folder: str

    @property
    def loop(self) -> MigrationLoop:
        """The clock and the timers of the leader's jobs."""

    @property
    def host(self) -> MigratingNode:
        """This node."""

    def machine_offers(self) -> Mapping[str, NodeOffers]:
        """The machines of each node that counts; none for a node that has not spoken yet."""

    def propose(self, words: list[object], on_dropped: Callable[[], None] | None = None) -> None:
        """Put a system entry into the log, or call `on_dropped` if it cannot be sent in time."""

    def save(self, saved: Future, path: str) -> bool:
        """Write a snapshot to `path`. Returns whether it holds the data of this very moment."""

    def switched(self) -> None:
        """`is_switching` has ended."""

    def overview(self) -> dict[str, Any]:
        """The levels of the cluster and its nodes, and the versions of plain handlers."""


class PeerReleases:
    """Compares this node's classes with those of other nodes. This base class has no machines.

    `names` has the command of each call in a batch, and `code` is the one that the batch came with.
    """

    def own(self) -> bytes:
        """The outline of this node's classes, for `learn` on other nodes."""
        return b""

    def learn(self, nid: str, data: bytes) -> None:
        """Keep another node's outline. Raises ProtocolError."""

    def forget(self, nid: str) -> None:
        """Drop a node's outline."""

    def is_newer_here(self, names: Sequence[str], code: int) -> bool:
        """Whether this node has added fields to the batch's release, and accepts all its calls."""
        return False

    def newer_node(self, names: Sequence[str], code: int, nids: Collection[str]) -> str:
        """One of `nids` for which that holds, and which is newer than this node too; or ""."""
        return ""


class MachineVersions:
    """The versions of a node's machines, for the serving side. This base class has no machines."""

    executor = Executor()
    releases = PeerReleases()

    def attach(self, cluster: MigrationHost) -> None:
        """The node starts serving."""

    def examine(self) -> NodeOffers:
        """Compare the program with the stored state, and return what to announce."""
        return {}

    def conflicts(self) -> list[str]:
        """Why machines cannot be used on this node, for its log."""
        return []

    def needing(self, nid: str) -> list[str]:
        """The machines whose data fit the program of this node, and of no other."""
        return []

    def warnings(self) -> list[str]:
        """Other differences between the stored state and the program, for the node's log."""
        return []

    def standing(self) -> dict[str, str]:
        """Texts for INFO: `migrations` in progress, `migrations_failed`, and four more.

        The `machines_waiting` refuse calls of this program that an old node could serve, and the
        `machines_refused` refuse all for good. Any other `calls_waiting` are refused until a
        migration ends. The `machines_unclaimed` have data, but no class here.
        """
        return {}

    def summaries(self) -> list[dict[str, Any]]:
        """The `name`, `version` and number of dict `items` of each machine, without its timers."""
        return []

    def watch_timers(self, changed: Callable[[], object]) -> None:
        """Call `changed` whenever a timer is stored or removed."""

    def earliest_timers(self, now_ms: int, count: int) -> list[list[Any]]:
        """The calls for up to `count` due timers of each field, or its next, except held ones.

        Each is `[field, key, due_ms]`, followed from level 6 by an empty error and the command.
        """
        return []

    def orphaned_timers(self) -> dict[str, str]:
        """A warning for each write that timers wait for and this program lacks."""
        return {}

    def timer_counts(self) -> list[dict[str, Any]]:
        """For each `field` of timers: how many are `waiting`, `failing` and `held`; `all_held`."""
        return []

    def machine_of(self, command: str) -> str:
        """The machine that has a command in any of its versions, or ""."""
        return ""

    def stored_version(self, machine: str) -> int:
        """The version of a machine's state; 0 if it has none yet."""
        return 0

    def kinds_of(self, machine: str, version: int) -> Kinds | None:
        """What the program's class for a state of this version is, or None if it has no class."""
        return None

    def active_version(self, command: str) -> int:
        """The version in which a command of this program's machines runs now."""
        return 1

    def refusal(self, command: str, version: int = 0) -> RaftException | None:
        """Why the stored state keeps this node from running a command, if it does."""
        return None

    @property
    def is_due(self) -> bool:
        """Whether all nodes are ready for a migration that has not happened yet."""
        return False

    @property
    def is_switching(self) -> bool:
        """Whether the entry that changes a machine's version is on its way."""
        return False

    def basis(self, index: int) -> object:
        """A value that stays equal only while `examine` would find the same. `index` is applied."""
        return None

    def start_indexes(self) -> None:
        """Build the indexes that have stopped, as `examine` does."""

    def drive(self, leads: bool) -> None:
        """Start due migrations, or stop driving them. Never call it while an entry is applied."""

    def step_handler(self, command: str, accepts_changes: bool) -> Callable[..., object] | None:
        """The handler of a MIGRATE entry; None if the program lacks the class that it needs."""
        return None


class RetiredMachines(MachineVersions):
    """The machines of a node that may not run them. It offers, migrates and reports none.

    Its log may still have steps of their migrations, which only their classes can replay.
    """

    def __init__(self, machines: MachineVersions) -> None:
        self._machines = machines

    def examine(self) -> NodeOffers:
        self._machines.examine()
        return {}

    def step_handler(self, command: str, accepts_changes: bool) -> Callable[..., object] | None:
        return self._machines.step_handler(command, accepts_changes)


class VersionedMachines(Protocol):
    """A node's `Machines`, as the serving side sees them."""

    @property
    def versions(self) -> MachineVersions:
        """The versions of all of them."""
