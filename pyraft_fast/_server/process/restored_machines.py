"""Adjusts the machines in a backup for the new cluster, and says what it has done.

Two things would go wrong if they were copied as they are:

- Counters. If the backup has lock token 7 and the old cluster went on to 9, the new one would issue
  8 again. So the counters of our ready-made machines (locks, queues and so on) jump ahead.
- Timers, which are scheduled calls of a machine's writes. They record the old cluster's *shift*,
  the wall clock minus the log's clock. The new cluster's shift starts at 0, so they would run at
  the wrong time.

We change an item only if we know its machine's *kind*: which ready-made class it is, and which of
its tables have timers. So there are two passes, and `Unadjusted` lists what the first has left:

    Adjuster        in the restore      asks the backup's catalog, which has kinds from level 10 on
    ClassAdjuster   at the first start  asks the program's classes

A backup is a stream of items `(key, type code, value, deadline)`. An item with the code DATABASE
begins a new store, and its key is that store's name. Redis' databases have numbers instead.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator

import msgspec

from pyraft_fast._server.store_names import is_machine_title
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.codes import DATABASE, PLAIN
from pyraft_fast._store.counters import COUNTERS, Item, State, advanced
from pyraft_fast._store.kinds import TASK_LOCK, Kinds, RecordedKinds, read_kinds, split_store_name
from pyraft_fast._store.timer_holds import ALL, HOLDS, may_be_timer, with_clock_reset

type KindsOf = Callable[[str, int], Kinds | None]  # by a machine's name and version


class Unadjusted(msgspec.Struct):
    """The parts of a backup whose kind the catalog does not have."""

    shift_ms: int  # of the old cluster's clock
    machines: dict[str, int] = {}  # with their versions; 0 for one that is not in the catalog
    tables: set[str] = set()  # store names of the tables that may hold timers, if there is a shift
    # The random seed in the header of the snapshot that needs this work. Adjusting changes it, so
    # that no file is adjusted twice.
    seed: bytes = b""
    has_lacked_classes: bool = False  # the node has already started once without their classes

    def only(self, machines: list[str], seed: bytes) -> Unadjusted:
        """Return the work that remains after a start that lacked the classes of `machines`."""
        versions = {machine: self.machines[machine] for machine in machines}
        tables = {
            store_name for store_name in self.tables if split_store_name(store_name)[0] in machines
        }
        return Unadjusted(self.shift_ms, versions, tables, seed, has_lacked_classes=True)


class Adjuster:
    """One pass over a backup's items, by the kinds in its catalog. Counters rise to `floor`."""

    def __init__(self, shift_ms: int, floor: int, holds_timers: bool = False) -> None:
        self._shift_ms = shift_ms
        self._floor = floor
        self._holds_timers = holds_timers
        self._catalog: defaultdict[str, RecordedKinds] = defaultdict(RecordedKinds)
        self.counters: dict[str, str] = {}  # the machines that have one, with their kinds
        self.unadjusted = Unadjusted(shift_ms)
        self.notices: list[str] = []  # sentences for the operator
        self.timer_count = 0
        self.are_timers_held = False

    def adjust(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the items of the new cluster. The catalog comes before all machines' stores."""
        return self._advance_counters(self._adjust_timers(self._read_catalog(items)))

    def add_machine(self, machine: str) -> None:
        """Register a machine of the backup: in `counters`, or in `unadjusted` if it has no kind."""
        recorded = self._catalog[machine]
        kinds = Kinds("TaskLock") if machine == TASK_LOCK else recorded.kinds
        if kinds is None:
            self.unadjusted.machines[machine] = recorded.version
            return
        self.unadjusted.machines.pop(machine, None)
        if kinds.machine in COUNTERS:
            self.counters[machine] = kinds.machine

    def _has_timers(self, store_name: str) -> bool | None:
        """Whether a table holds timers, or None if the catalog does not say."""
        machine, table = split_store_name(store_name)
        return self._catalog[machine].has_timers(table)

    def _read_catalog(self, items: Iterable[Item]) -> Iterator[Item]:
        """Pass all items on unchanged, and register the machines that they reveal."""
        store_name: int | str = 0
        for item in items:
            if item[1] == DATABASE:
                store_name = item[0]
                if isinstance(store_name, str) and is_machine_title(store_name):
                    self.add_machine(split_store_name(store_name)[0])
            elif store_name == MACHINES:
                self._catalog[item[0]] = read_kinds(item[2])
                self.add_machine(item[0])
            yield item

    def _adjust_timers(self, items: Iterable[Item]) -> Iterator[Item]:
        """Move timers to the new clock. If asked to, add a *hold* that keeps all from running."""
        store_name = ""
        has_timers: bool | None = False
        for key, code, stored, deadline in items:
            if code == DATABASE:
                store_name = str(key)
                has_timers = self._has_timers(store_name) if "." in store_name else False
            elif has_timers:
                self.timer_count += is_machine_title(store_name)  # not a migration's copies
                stored = with_clock_reset(stored, self._shift_ms)
            elif has_timers is None and may_be_timer(store_name, stored):
                # The item only looks like a timer. That is not enough to change it, but we count
                # it, so that the hold is added.
                self.timer_count += 1
                if self._shift_ms:
                    self.unadjusted.tables.add(store_name)
            else:
                has_timers = False  # a table has one type, so its other items are no timers either
                # A hold is the key ALL in the store HOLDS. The backup may have one already.
                self.are_timers_held |= store_name == HOLDS and key == ALL
            yield key, code, stored, deadline

        if self._holds_timers and self.timer_count and not self.are_timers_held:
            self.are_timers_held = True
            yield HOLDS, DATABASE, None, None
            yield ALL, PLAIN, True, None

    def _advance_counters(self, items: Iterable[Item]) -> Iterator[Item]:
        """Collect the stores of the machines with a counter, and yield them last, advanced."""
        # By machine, table and key. The table "" has the machine's other fields.
        states: defaultdict[str, State] = defaultdict(lambda: defaultdict(dict))
        held: dict[str, Item] | None = None  # collects the current store; None passes it on
        for item in items:
            if item[1] == DATABASE:
                machine, _, part = str(item[0]).partition(".")
                held = states[machine][part] if machine in self.counters else None
            elif held is not None:
                held[item[0]] = item
            if held is None:
                yield item

        # This includes machines with nothing stored, which may have issued their first numbers
        # after the backup.
        for machine, kind in sorted(self.counters.items()):
            state = advanced(states[machine], COUNTERS[kind], self._floor)
            numbers = f"The {COUNTERS[kind].numbers} of {machine}"
            if state is None:  # the stored data do not have the form that this kind should have
                state = states[machine]
                self.notices.append(f"{numbers} may repeat, since its types differ from {kind}'s.")
            else:
                self.notices.append(f"{numbers} jump ahead, so that none is issued twice.")
            for part, stored in state.items():
                if stored:
                    yield f"{machine}.{part}" if part else machine, DATABASE, None, None
                    yield from stored.values()


class ClassAdjuster(Adjuster):
    """The second pass. It adjusts only the machines in `left`, by the program's classes."""

    def __init__(self, left: Unadjusted, floor: int, kinds_of: KindsOf) -> None:
        super().__init__(left.shift_ms, floor)
        self._timers: set[str] = set()
        for store_name in left.tables:
            machine, table = split_store_name(store_name)
            kinds = kinds_of(machine, left.machines.get(machine, 0))
            if kinds is not None and table in kinds.timers:
                self._timers.add(store_name)

        self.lacking: list[str] = []  # the machines for which the program has no class
        for machine, version in sorted(left.machines.items()):
            kinds = kinds_of(machine, version)
            if kinds is None:
                self.lacking.append(machine)
            elif kinds.machine in COUNTERS:
                self.counters[machine] = kinds.machine

    @property
    def has_work(self) -> bool:
        return bool(self.counters or self._timers)

    def add_machine(self, machine: str) -> None:
        """Do nothing, because the first pass has adjusted the machines with a recorded kind."""

    def _has_timers(self, store_name: str) -> bool:
        return store_name in self._timers
