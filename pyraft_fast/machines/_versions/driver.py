"""The leader's steps that bring one machine to the version that all nodes have.

`_migrate` is the sequence that this package's docstring describes. Before and after it, the driver
records the class in charge and completes the values for it. All lasting progress is in the catalog,
so a new leader carries on where the last one has stopped, or starts over.

The machines of one release may call each other, so they switch together. Each waits for the others
at three phases: REHEARSED, CONVERTED and PREPARED. Before PREPARED, it makes a last *trial* of its
switch, since writes may have changed its data. A machine that refuses writes meanwhile needs no
trial, and goes from REHEARSED straight to PREPARED.

If Shop's `migrate` calls the new version of Bank, the two cannot switch together. Bank's driver
then rehearses the whole release in a child process, and switches first.

The node calls `Registry.drive` again and again, which calls `start` on the leader and `stop` on
other nodes. Jobs run in the serving thread, between commands. So they are generators, which yield
the seconds that they want to wait. A job raises TryAgain if its step was lost, another step came
first, or the nodes' classes have changed. The next `start` then chooses a job anew. A failure of
the program's code or of the disk is recorded as the entry's `problem`, and retried after a pause.

`entry.has` tells the kind of a recorded problem. FAILED marks the failure of any of this machine's
jobs, but not a wait for another machine. NEEDS_OTHER adds that `migrate` has called a version that
is not in charge yet, and ENDED_EARLY that a child process has died.

The *guard* watches the program's code in this process, as it does for writes. It interrupts a call
at its time limit, and declines one that it suspects of having stalled or crashed a node.

The steps that jobs submit are methods in `steps`:

- "note" replaces the catalog entry.
- "fill" stores values with their defaults, and "filled" records that a field is done.
- "load" adds new values to a spare store, "move" puts them into their table, and "discard" deletes
  a spare store's leftovers.
- "switched" is the switch of a machine that takes writes, and "replace" that of a *frozen* one,
  which refuses them.

"switched" is proposed under the name COMPUTED_STEP, so that the write pipeline runs `migrate` for
it. All others go straight into the log, under MIGRATE. Each step names the entry's `serial`, takes
effect only at that number, and raises it by one.

`cluster` is our access to the node. Its `propose` sends an entry to the log and reports no outcome,
so `_submit` watches the catalog. `machine_offers()` has the classes that each active node has
announced, by node, machine and version. A node whose announcement is still awaited is listed
without classes, so no class is shared until then.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from pyraft_fast._base.limits import KIB
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.state.computed import Executor
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE, MigrationHost
from pyraft_fast._output.development import is_program_outdated, remember
from pyraft_fast._output.unclaimed import cause_text
from pyraft_fast.errors import CommandError, RaftException, StorageError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._versions.catalog import CatalogEntry
from pyraft_fast.machines._versions.completion import fills
from pyraft_fast.machines._versions.conversion import Converter
from pyraft_fast.machines._versions.export import export
from pyraft_fast.machines._versions.forked import ForkedJob, JobResults
from pyraft_fast.machines._versions.frozen_leases import FrozenLeases
from pyraft_fast.machines._versions.lineage import Job, Lineage
from pyraft_fast.machines._versions.migration import Migration, size_of
from pyraft_fast.machines._versions.problems import Problem, failure_text
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.steps import step_words

POLL_SECONDS: Final = 0.005
# We stop converting items for one log entry after this much processor time.
STEP_SECONDS: Final = 0.005
LOST_SECONDS: Final = 3.0  # after which a proposed step counts as lost
RETRY_SECONDS: Final = 1.0  # after a failure, plus ten times what the attempt took
ITEMS_MAX: Final = 4000  # converted items that one log entry moves into place
CHUNK_BYTES: Final = 128 * KIB  # of the new values in one log entry
PASSES_MAX: Final = 3  # over a table that is written faster than it is converted
# How far a migration has come: its rehearsal has passed, its converted values have been sent ahead,
# or only the switch is left.
REHEARSED, CONVERTED, PREPARED = 1, 2, 3


def _no_job() -> Iterable[float]:
    return ()


class MigrationDriver:
    """Drives one machine. `drivers` gives those of all machines of the program.

    `migrate_all` migrates all of them in this process, which only a forked copy may do.
    """

    def __init__(
        self,
        lineage: Lineage,
        cluster: MigrationHost,
        executor: Executor,
        drivers: Callable[[], Iterable[MigrationDriver]],
        migrate_all: Callable[[], object],
    ) -> None:
        self._migrate_all = migrate_all
        self._lineage = lineage
        self._executor = executor
        self._cluster = cluster
        self._drivers = drivers
        self._phase = 0  # such as REHEARSED, during a migration
        self._job: Job | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._retry_at = 0.0
        # The job's next step rests on the catalog entry with this serial number.
        self._serial = 0
        self._unblocked: set[str] = set()  # the fields that `_unblock` has done in this rollout
        self.is_switching = False
        # A text for INFO and RAFT.VERSIONS, about work that the catalog does not show.
        self.progress = ""

    def start(self) -> None:
        """Do whatever is due, unless a job is running."""
        if self._job is None and self._cluster.loop.time() >= self._retry_at:
            self._job = self.run()
            self._resume()

    def stop(self) -> None:
        """Abandon the waiting job, because this node no longer leads."""
        # A job without a timer is executing right now, and such a generator cannot be closed.
        if self._job is not None and self._timer is not None:
            self._timer.cancel()
            self._job.close()
            self._job = None
            self.progress = ""

    def _resume(self) -> None:
        """Run the job until it next waits, and set a timer for the rest."""
        seconds = self._timer = None
        try:
            with self._cluster.host.data_lock:
                seconds = None if self._job is None else next(self._job, None)
        except TryAgain:
            pass  # the next tick starts over from what the catalog says
        finally:
            if seconds is None:
                self._job = None
                self.progress = ""
            else:
                self._timer = self._cluster.loop.call_later(seconds, self._resume)

    def is_shared(self, release: Release) -> bool:
        """Whether all nodes have announced this very class.

        An *offer* is such an announcement, and `code` is a fingerprint of the schema and migration.
        """
        nodes = self._cluster.machine_offers().values()
        offers = [node.get(self._lineage.name, {}).get(release.version) for node in nodes]
        return all(offer is not None and offer.code == release.code for offer in offers)

    def run(self) -> Job:
        """Do one job after the other, until none is due or one has failed."""
        lineage = self._lineage
        loop = self._cluster.loop
        while (job := self._due()) is not None:
            # The tool `pyraft-fast dev` is about to reload an edited program, whose old code must
            # not migrate anything now.
            if is_program_outdated():
                return
            began = loop.time()
            self._serial = lineage.entry.serial
            try:
                yield from job
            except (CommandError, StorageError, OSError) as error:
                self._retry_at = loop.time() + RETRY_SECONDS + 10 * (loop.time() - began)
                yield from self._report(error)
                return
            finally:
                self._phase = 0

        # Under `pyraft-fast dev`, tell a developer who has edited a migration after it has run.
        release = lineage.newest
        if lineage.entry.version == release.version and self._remember_code(release):
            self._cluster.host.log_warn(
                f"{lineage.name} has version {release.version} already, so its edited migration "
                f"does not run; to convert the data again, write version {release.version + 1}"
            )

    def _report(self, error: Exception) -> Job:
        """Record why a job has failed, and let the machine take writes again."""
        entry, problem = self._lineage.entry, failure_text(error)
        # A retry that fails in the same way is not reported again, unless we must end a freeze.
        if problem != entry.problem or entry.is_frozen:
            self._cluster.host.log_error(f"{self._lineage.name}: {problem}{cause_text(error)}")
            yield from self._update_entry(problem=problem, is_frozen=False)

    def _remember_code(self, release: Release) -> bool:
        """Save the migration's fingerprints, and return whether they replace different ones.

        They survive a reload by `pyraft-fast dev`. Outside that tool, this returns False.
        """
        codes = release.migration_codes
        return bool(codes) and remember(f"{self._lineage.name}-v{release.version}", str(codes))

    def _due(self) -> Job | None:
        """Return the next job, which has not begun to run, or None if there is nothing to do."""
        lineage = self._lineage
        entry = lineage.entry
        following = lineage.next
        release = lineage.releases.get(lineage.active)

        # No job is running, so a frozen machine is left over from one that was interrupted.
        if entry.is_frozen:
            return self._update_entry(is_frozen=False)
        # Between jobs, `spare` lists only garbage: the values that an abandoned attempt has loaded,
        # or the old data after a switch. The switch takes the converted tables off that list and
        # puts them into `converting`, so "discard" leaves the values that "move" needs.
        if entry.spare:
            return self._submit(MIGRATE, "discard")
        if entry.converting and entry.is_computed:
            return self._submit(MIGRATE, "move", min(entry.converting), ITEMS_MAX)
        # This machine is new, and another's `migrate` may yet fill it. Recording it now would let
        # it serve while it is still empty.
        if release is not None and lineage.awaited():
            return None

        # The catalog changes only for a class that fits the data, and that all nodes have.
        if release is not None and not lineage.is_recorded(release) and self.is_shared(release):
            # A class may give an empty field any type. But another node's class may have filled
            # that field since we last looked, so check again before recording ours.
            lineage.examine()
        usable = None if lineage.conflict else release
        shared = usable if usable is not None and self.is_shared(usable) else None
        if shared is not None:
            # The rollout is over, so the next one may unblock the same fields again.
            self._unblocked.clear()
        # A conversion without `is_computed` is from an old log, and `_legacy` finishes it. Below
        # level 5 no other job may begin, so there this returns None if nothing is converting.
        if entry.converting or self._awaits_level():
            return self._finish_old_conversion(shared)
        job = self._due_during_rollout(usable, entry) if shared is None else self._due_for(shared)
        if job is not None:
            return job

        if following is not None and self.is_shared(following):
            # If another machine's migration has failed, we only record that we wait for it. But if
            # ours has failed too, we retry it. Otherwise each would wait for the other for ever.
            if (obstacle := self._obstacle()) and not entry.has(Problem.FAILED):
                return None if entry.problem == obstacle else self._update_entry(problem=obstacle)
            return self._migrate(following)
        # No job is due, as after the rollback of a failed release, so clear any recorded problem.
        return self._update_entry(problem="") if entry.problem else None

    def _due_during_rollout(self, usable: Release | None, entry: CatalogEntry) -> Job | None:
        """Return a job that cannot wait until all nodes share a class. `usable` is ours, if any."""
        if entry.complete and self._has_mixed_classes():
            # Another node's class may store values without the newer fields, so all fields will
            # need completing again.
            return self._update_entry(complete=[])
        if usable is None or entry.has(Problem.FAILED):
            return None
        # These fields have generated defaults that the recorded class already had. All nodes have
        # once agreed on them, so we may store them now.
        fields = usable.recorded_generated(entry) - self._unblocked
        return self._unblock(usable, min(fields)) if fields else None

    def _due_for(self, shared: Release) -> Job | None:
        """Return the next job for a class that all nodes have: record it, then complete values."""
        lineage = self._lineage
        if not lineage.is_recorded(shared):
            return self._update_entry(**lineage.record(shared))
        fields = lineage.incomplete(shared)
        return self._complete(shared, fields[0]) if fields else None

    def _awaits_level(self) -> bool:
        """Whether the cluster is still below level 5, where no migration may begin."""
        return not self._lineage.transaction.current_rules().computes_writes

    def _finish_old_conversion(self, release: Release | None) -> Job | None:
        lineage = self._lineage
        return lineage.old_logs.finish_conversion(lineage, release, self.is_shared, self._submit)

    def _others(self, are_later: bool = False) -> Iterator[MigrationDriver]:
        """The drivers of the machines that switch together with this one, or only after it.

        `are_later` selects the second group: those whose `migrate` has failed because it calls a
        version that another machine has yet to reach.
        """
        for other in self._drivers():
            following = other._lineage.next
            is_due = following is not None and other is not self and other.is_shared(following)
            if is_due and other._lineage.entry.has(Problem.NEEDS_OTHER) == are_later:
                yield other

    def _obstacle(self) -> str:
        """Return the problem to record if another machine of the release has failed, or ""."""
        for other in self._others():
            # With a phase, it has passed a new rehearsal, and its recorded failure is out of date.
            if not other._phase and other._lineage.entry.has(Problem.FAILED):
                return f"it waits for the migration of {other._lineage.name}, which has failed"
        return ""

    def _await_others(self, phase: int, meanwhile: Callable[[], Iterable[float]] = _no_job) -> Job:
        """Announce how far we have come, and wait until the release's other machines are as far.

        The job `meanwhile` runs before each pause. Raises TryAgain if one of the others has failed.
        """
        self._phase = phase
        while any(other._phase < phase for other in self._others()):
            if obstacle := self._obstacle():
                yield from self._update_entry(problem=obstacle, is_frozen=False)
                raise TryAgain
            yield from meanwhile()
            yield POLL_SECONDS

    def _has_mixed_classes(self) -> bool:
        """Whether the nodes have different classes for the version in charge."""
        nodes = self._cluster.machine_offers().values()
        name = self._lineage.name
        offers = (node.get(name, {}).get(self._lineage.version) for node in nodes)
        return len({offer.code for offer in offers if offer is not None}) > 1

    def _complete(self, release: Release, field: str) -> Job:
        """Store a field's missing defaults and delete what it drops. Then record it as complete."""
        serial = self._lineage.entry.serial
        yield from self._fill(release, field)
        # Each "fill" step raises the serial, so this says whether we have sent any values. The feed
        # does not report them, since its readers fill in defaults from their own class. That gives
        # wrong values if a default is generated, or has changed since its field was added. For such
        # a field, "filled" therefore makes the readers start over.
        has_changed = self._lineage.entry.serial != serial
        yield from self._submit(MIGRATE, *self._lineage.filled(release, field, has_changed))

    def _unblock(self, release: Release, field: str) -> Job:
        """Store only a field's generated defaults, while the nodes have different classes.

        `_complete` waits until all nodes agree. But if the next rollout begins before it is done,
        reads of the remaining items would get TryAgain meanwhile.
        """
        pages = fills(release, field, is_urgent=True)
        what = f"the filling of {self._lineage.name}.{field}"
        # If the program's code fails below, or the guard declines to run it, the field stays in
        # this set. So we do not retry it during this rollout, and leave it to `_complete`. We
        # cannot use a child as `_fill` does, because `_join` gives up unless the class is shared.
        self._unblocked.add(field)
        try:
            # A page is a tuple. We get 0 at the end, and NotImplemented if the guard declines.
            while isinstance(page := self._guarded(release, partial(next, pages, 0), what), tuple):
                yield from self._send_page(release, field, *page)
        except (TryAgain, GeneratorExit):
            self._unblocked.discard(field)
            raise

    def _fill(self, release: Release, field: str) -> Job:
        """Send the completed values of a field through the log.

        Default factories are the program's code, and may hang or crash. So they run under a write's
        guards, or in a child process if they have done harm before.
        """
        lineage = self._lineage
        pages = fills(release, field)
        what = f"the filling of {lineage.name}.{field}"

        # NotImplemented means that we need the child. ENDED_EARLY says that an earlier child died.
        page = NotImplemented
        if not lineage.entry.has(Problem.ENDED_EARLY):
            take = partial(next, pages, None)
            while isinstance(page := self._guarded(release, take, what), tuple):
                yield from self._send_page(release, field, *page)

        if page is NotImplemented:
            self.progress = f"filling {field} in a separate process"
            # The child inherits the generator, and so continues after the pages sent above.
            with closing(self._fork(lambda: pages)) as child:
                yield from self._join(child, release)
                for page in child.results():
                    yield from self._send_page(release, field, *page)

    def _send_page(
        self, release: Release, field: str, done: int, store_name: str, items: Any
    ) -> Job:
        """Submit a page from `completion`. Raises TryAgain if the classes have changed.

        `done` counts the items looked at so far. `items` has those to rewrite, and may be empty.
        """
        schema = self._lineage.entry.schema
        count = max(len(release.part_of(field).data), 1)
        self.progress = f"filling {field}: {min(done / count, 1):.0%}"
        if items:
            yield from self._submit(MIGRATE, "fill", store_name, items)
        else:
            yield POLL_SECONDS
        # `_unblock` runs while the nodes have different classes, so it needs no shared one.
        may_go_on = self.is_shared(release) or field in self._unblocked
        if not may_go_on or self._lineage.entry.schema != schema:
            raise TryAgain

    def _update_entry(self, **changes: Any) -> Job:
        """Return the job that changes these fields of the catalog entry."""
        # An unrecorded machine's entry has version 0, and "note" ignores an entry whose version
        # differs from that of the data. So we fill that in.
        entry = self._lineage.entry.but(**{"version": self._lineage.version, **changes})
        return self._submit(MIGRATE, "note", entry.encode())

    def _submit(self, name: str, step: str, *arguments: Any) -> Job:
        """Propose a step and wait until it is applied. `name` is MIGRATE or COMPUTED_STEP.

        Raises TryAgain if the step is lost, or if any step that is not this job's has been applied
        since the job began. Such a step may be the delayed switch of an earlier job. A switch swaps
        stores, as for a renamed table, so a second one would swap them back.
        """
        lineage = self._lineage
        loop = self._cluster.loop
        own = [step, *arguments]
        if lineage.entry.serial != self._serial or is_program_outdated():
            raise TryAgain

        self._cluster.propose(step_words(lineage, name, *own))
        lost_at = loop.time() + LOST_SECONDS
        while lineage.entry.serial == self._serial and loop.time() < lost_at:
            yield POLL_SECONDS

        # Exactly one step must have been applied, and it must be ours. We compare them as text,
        # since NaN equals nothing, and leave out the results that are appended to a switch.
        self._serial += 1
        if lineage.entry.serial != self._serial or repr(lineage.last_step[: len(own)]) != repr(own):
            raise TryAgain

    def _convert_ahead(self, migration: Migration) -> Job:
        """Send converted values until few are left. The switch takes along the rest.

        A `Converter` keeps a list of the items to convert, and `left` is its length. `take`
        converts one, and returns its name and new value, or None as the value if it was removed.
        """
        converters: dict[str, Converter] = migration.conversions

        def count_left() -> int:
            return sum(converter.left for converter in converters.values())

        # Each write puts its item back on the list, so without a budget we might never finish.
        budget = PASSES_MAX * count_left()
        while budget > 0 and count_left() > thresholds.switch_items_max:
            name = max(converters, key=lambda name: converters[name].left)
            converter = converters[name]
            size = 0
            self.progress = f"converting {name} ahead: {converter.left:,} items left"
            items: list[Any] = []
            until = self._cpu_seconds() + STEP_SECONDS

            while (
                converter.left
                and size < CHUNK_BYTES
                and not (items and self._cpu_seconds() > until)
            ):
                key, stored = converter.take()
                budget -= 1
                # A removed item may have been sent before. That does no harm, since "move" discards
                # a spare value whose item is no longer in the table.
                if stored is not None:
                    # "load" takes (name, value, time of expiry). We send no time, because "move"
                    # replaces only the value, and the item keeps its expiry.
                    items += [key, stored, None]
                    size += len(key) + size_of(stored)

            yield from self._submit(
                MIGRATE, "load", migration.release.tables[name].store_name, items
            )
            if not self.is_shared(migration.release):
                raise TryAgain

    def _cpu_seconds(self) -> float:
        """Return this thread's processor time. `local` overrides it to make tests repeatable."""
        return time.thread_time()

    def _migrate(self, release: Release) -> Job:
        """Take the machine to the next version: rehearse, back up, compute and switch."""
        lineage = self._lineage
        migration = Migration(lineage, release, self._executor)
        # Two sizes decide the path. `is_small` says that the stored state is small enough to
        # convert at once. `fits_in_switch` concerns only `migrate`, which may touch few items of a
        # large state.
        is_small = migration.is_small
        fits_in_switch = yield from self._rehearse(release, is_small)
        yield from self._await_others(REHEARSED)
        # A machine whose `migrate` needs our new version cannot rehearse by itself. It must not
        # fail after we have switched, so a child process tries the whole release first.
        if any(self._others(are_later=True)):
            yield from self._in_child(release, self._migrate_all)

        backup = yield from self._back_up(release, is_small)
        others = (other._lineage for other in self._drivers() if other is not self)
        # The new class may rely on these versions, so its calls to a machine that is still behind
        # get TryAgain (`Lineage.admit_other`). Version 1 is the minimum anyway.
        needs = {other.name: other.newest.version for other in others if other.newest.version > 1}
        entry = CatalogEntry(**lineage.record(release), needs=needs, backup=backup)

        if fits_in_switch:
            yield from self._switch_while_serving(migration, entry, is_small)
        else:
            yield from self._switch_while_frozen(migration, entry)
        self._cluster.host.log_info(
            f"{lineage.name} has version {release.version} now; "
            f"the snapshot from before is {backup}"
        )

    def _rehearse(self, release: Release, is_small: bool) -> Generator[float, None, bool]:
        """Try the migration, and return whether the changes of `migrate` fit into one log entry."""
        self.progress = f"rehearsing version {release.version}"
        # A `Migration` remembers the values that it has converted, so the rehearsal gets its own.
        rehearse = Migration(self._lineage, release, self._executor).rehearse
        fits = NotImplemented
        # ENDED_EARLY says that an earlier child died, so the same code could crash this node.
        if is_small and not self._lineage.entry.has(Problem.ENDED_EARLY):
            fits = self._guarded(release, rehearse)
        if fits is NotImplemented:
            fits = yield from self._in_child(release, rehearse)
        return bool(fits)

    def _back_up(self, release: Release, is_small: bool) -> Generator[float, None, str]:
        """Write a snapshot to go back to, and return where it is."""
        nid = self._cluster.host.nid
        name = f"before-{self._lineage.name}-v{release.version}-{quote(nid, safe='')}.dat"
        path = os.path.abspath(os.path.join(self._cluster.folder, name))
        # We wait until the backup is on disk, except for a small machine in a cluster of one node.
        # Such a node accepts the new class's writes as soon as the migration is due, because it
        # counts on the switch being logged first. A wait here would let those writes overtake the
        # switch. The backup still has the old data, since `_save` returns only once they are
        # captured, but a crash may lose its file (docs/edge-cases.md).
        yield from self._save(path, waits=not is_small or len(self._cluster.machine_offers()) > 1)
        return f"{path} on node {nid}"

    def _switch_while_serving(
        self, migration: Migration, entry: CatalogEntry, is_small: bool
    ) -> Job:
        """Send the converted items ahead. The write pipeline then runs `migrate` like a write."""
        lineage, release = self._lineage, migration.release
        with ExitStack() as stack:
            for converter in () if is_small else migration.conversions.values():
                # Until `close`, each item that a command writes is queued for converting again.
                converter.follow()
                stack.callback(converter.close)
            convert = _no_job if is_small else partial(self._convert_ahead, migration)
            yield from convert()
            yield from self._await_others(CONVERTED, convert)

            # Writes since the rehearsal may make our switch fail. We try it once more, to find that
            # out before the other machines switch. If the guard declines, we go on without a trial.
            if any(self._others()):
                self._guarded(release, partial(migration.try_switch, is_small))
            yield from self._await_others(PREPARED, convert)

            # When the pipeline reaches our step, `Registry.compute_switch` runs this migration.
            lineage.migration = migration
            stack.callback(setattr, lineage, "migration", None)
            yield from self._switch(release, COMPUTED_STEP, *migration.switch_step(entry, is_small))

    def _switch_while_frozen(self, migration: Migration, entry: CatalogEntry) -> Job:
        """Stop the writes, run `migrate` in a child, and send all that it has changed ahead."""
        self._cluster.host.log_warn(
            f"{self._lineage.name} is read-only until its `migrate` has walked all items; a "
            "migration with @converts would keep it writable"
        )
        # Leases cannot be renewed while writes are refused, so we keep extending their deadlines.
        # The child copies the deadlines at the fork, and `catch_up` adds the later extensions.
        leases = FrozenLeases(migration.plan, self._cluster.loop.time, self._submit)
        yield from self._update_entry(is_frozen=True, problem="")
        yield from leases.extend_if_due()

        leases.note_fork()
        with closing(self._fork(partial(export, migration, CHUNK_BYTES))) as child:
            yield from self._join(child, migration.release, leases.extend_if_due)
            for store_name, items in child.results():
                yield from leases.extend_if_due()
                leases.catch_up(store_name, items)
                yield from self._submit(MIGRATE, "load", store_name, items)

        yield from self._await_others(PREPARED, leases.extend_if_due)
        # The empty dict stands for changes to the versions of single commands. It is part of this
        # step's format, but only old logs have anything in it.
        yield from self._switch(migration.release, MIGRATE, "replace", entry.encode(), {})

    def _guarded(self, release: Release, function: Callable[[], Any], what: str = "") -> Any:
        """Call the program's code under the guards that a write has against hanging or crashing.

        Returns NotImplemented, without calling it, if it is suspected of having stalled or crashed
        a node. `what` names the work in messages, if it is not `migrate`.
        """
        # The guard identifies a suspect by these words, as it does a write by its command.
        words = [what, release.code] if what else [f"{self._lineage.name}.migrate"]
        try:
            return self._executor.guard.dry_run(lambda _: function(), words)
        except MemoryError:
            raise CommandError("it ran out of memory") from None

    def _in_child(
        self, release: Release, function: Callable[[], Any]
    ) -> Generator[float, None, Any]:
        """Call a function in a forked copy, and return its result."""
        with closing(self._fork(lambda: [function()])) as child:
            yield from self._join(child, release)
            results = list(child.results())
        return results[0]

    def _fork(self, function: Callable[[], Iterable[Any]]) -> JobResults:
        def detached() -> Iterable[Any]:
            transaction = self._lineage.transaction
            # The child has no event loop, and no readers to wake.
            transaction.store.background_jobs.wake = transaction.feed = None
            return function()

        return ForkedJob(detached, self._cluster.folder)

    def _join(
        self,
        child: JobResults,
        release: Release,
        meanwhile: Callable[[], Iterable[float]] = _no_job,
    ) -> Job:
        """Wait for a child. TryAgain if the release that it works for is rolled back meanwhile."""
        while child.is_running:
            if not self.is_shared(release):
                raise TryAgain
            yield from meanwhile()
            yield POLL_SECONDS

    def _save(self, path: str, waits: bool) -> Job:
        """Begin a snapshot. Wait for it if asked to, or if it has not captured the data yet."""
        saved = Future(("snapshot",))
        has_begun = self._cluster.save(saved, path)
        if waits or not has_begun:
            yield from _until(saved.done)
        if isinstance(saved.value, RaftException):
            saved.get()  # raises the error

    def _switch(self, release: Release, name: str, *step: Any) -> Job:
        """Submit the step that changes the version. Raises TryAgain unless it has done so."""
        lineage = self._lineage
        if not self.is_shared(release):
            raise TryAgain
        self._remember_code(release)
        # While this is set, the node holds back reads, so that they are answered by the new class.
        # `cluster.switched()` resumes them, whether or not the step has taken effect.
        self.is_switching = True
        try:
            yield from self._submit(name, *step)
        finally:
            self.is_switching = False
            self._cluster.switched()
        if lineage.entry.version != release.version:
            raise TryAgain


def _until(condition: Callable[[], bool]) -> Job:
    while not condition():
        yield POLL_SECONDS
