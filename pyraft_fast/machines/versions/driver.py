"""What the leader does to bring one machine to the version that all nodes have.

1. It rehearses the migration, on a forked copy unless the state is small.
2. It writes a snapshot to go back to.
3. One log entry switches the version. Further entries convert the items, a few at a time.

A `migrate` that walks a large table cannot be cut into steps. The machine is then frozen, a forked
copy runs `migrate`, and the result goes through the log in chunks.

Before and after a migration it records the class in charge, and completes the values for it.

Progress is in the catalog, so a new leader carries on. The jobs here are generators that yield the
seconds they want to wait.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, contextmanager
from typing import Any, Final, TypeAlias
from urllib.parse import quote

from pyraft_fast._commands.state import rules
from pyraft_fast._commands.upgrades import MIGRATE, MigrationHost
from pyraft_fast.errors import CommandError, RaftException, StorageError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines.versions.catalog import CatalogEntry
from pyraft_fast.machines.versions.completion import fills
from pyraft_fast.machines.versions.forked import ForkedJob
from pyraft_fast.machines.versions.lineage import Lineage, Release
from pyraft_fast.machines.versions.migration import ITEMS_MAX, Migration
from pyraft_fast.machines.versions.steps import step_words
from pyraft_fast.machines.views import END

Job: TypeAlias = Generator[float, None, None]
POLL_SECONDS: Final = 0.005
STEP_SECONDS: Final = 0.005  # of converting per entry
LOST_SECONDS: Final = 3.0  # after which a proposed step counts as lost
RETRY_SECONDS: Final = 1.0  # after a failure, plus ten times what the attempt took
FIRST_ITEMS: Final = 16


class MigrationDriver:
    """Drives one machine. `needs` has the newest version of each machine of the program."""

    def __init__(self, lineage: Lineage, cluster: MigrationHost, needs: dict[str, int]) -> None:
        self._lineage = lineage
        self._cluster = cluster
        self._needs = needs
        self._job: Job | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._retry_at = 0.0
        self._step_seconds = 0.0  # that the last step took to apply
        self.is_switching = False

    def start(self) -> None:
        """Do whatever is due, unless a job is running."""
        if self._job is None and self._cluster.loop.time() >= self._retry_at:
            self._job = self._run()
            self._resume()

    def stop(self) -> None:
        """This node no longer leads."""
        if self._job is not None and self._timer is not None:
            self._timer.cancel()
            self._job.close()
            self._job = None

    @contextmanager
    def timing(self) -> Iterator[None]:
        """Measure how long a step takes to apply, which sets the size of the next one."""
        began = time.thread_time()
        yield
        self._step_seconds = time.thread_time() - began

    def _resume(self) -> None:
        seconds = self._timer = None
        try:
            with self._cluster.host.data_lock:
                seconds = None if self._job is None else next(self._job, None)
        except TryAgain:
            pass  # the next tick starts over from what the catalog says
        finally:
            if seconds is None:
                self._job = None
            else:
                self._timer = self._cluster.loop.call_later(seconds, self._resume)

    def is_shared(self, release: Release) -> bool:
        """Whether all nodes have this very class."""
        notes = self._cluster.machine_offers()
        offers = [note.get(self._lineage.name, {}).get(release.version) for note in notes.values()]
        return all(offer is not None and offer.code == release.code for offer in offers)

    def _run(self) -> Job:
        lineage, loop = self._lineage, self._cluster.loop
        while (job := self._due()) is not None:
            began = loop.time()
            try:
                yield from job
            except (CommandError, StorageError, OSError) as error:
                self._retry_at = loop.time() + RETRY_SECONDS + 10 * (loop.time() - began)
                problem = f"its migration failed: {error}".encode(errors="replace").decode()[:1000]
                if problem != lineage.entry.problem or lineage.entry.is_frozen:
                    self._cluster.host.log_error(f"{lineage.name}: {problem}")
                    yield from self._note(problem=problem, is_frozen=False)
                return

    def _due(self) -> Job | None:
        lineage = self._lineage
        entry, following = lineage.entry, lineage.next
        release = lineage.releases.get(lineage.active)
        if entry.is_frozen:  # by a job that was interrupted
            return self._note(is_frozen=False)
        if entry.spare:
            return self._submit(MIGRATE, "discard")
        if lineage.conflict or (release is not None and not self.is_shared(release)):
            release = None
        if entry.converting:
            return None if release is None else self._convert(release, min(entry.converting))
        is_due = following is not None and self.is_shared(following)
        if release and (lineage.has_complete_values or not is_due):
            if not lineage.is_recorded(release):
                return self._note(**lineage.record(release))
            for field in lineage.incomplete(release):
                return self._complete(release, field)
        if following is not None and is_due and not self._is_level_rising:
            return self._migrate(Migration(lineage, following))
        return self._note(problem="") if entry.problem else None

    @property
    def _is_level_rising(self) -> bool:
        """A migration raises the level if all nodes know it, and then has complete values."""
        if self._lineage.has_complete_values:
            return False
        known: int = min(self._cluster.overview()["nodes"].values())
        return known >= rules.COMPLETE_VALUES

    def _complete(self, release: Release, field: str) -> Job:
        serial = self._lineage.entry.serial
        yield from self._fill(release, field)
        is_news = field in release.with_generated and self._lineage.entry.serial != serial
        yield from self._submit(MIGRATE, "filled", field, is_news)

    def _fill(self, release: Release, field: str) -> Job:
        schema = self._lineage.entry.schema
        for title, items in fills(release, field):
            if items:
                yield from self._submit(MIGRATE, "fill", title, items)
            else:
                yield POLL_SECONDS
            if not self.is_shared(release) or self._lineage.entry.schema != schema:
                raise TryAgain

    def _note(self, **changes: Any) -> Job:
        entry = self._lineage.entry.but(**{"version": self._lineage.version, **changes})
        return self._submit(MIGRATE, "note", entry.encode())

    def _submit(self, name: str, step: str, *arguments: Any) -> Job:
        """Propose a step and wait until it is applied."""
        serial, loop = self._lineage.entry.serial, self._cluster.loop
        self._cluster.propose(step_words(self._lineage, name, step, *arguments))
        lost_at = loop.time() + LOST_SECONDS
        while self._lineage.entry.serial == serial and loop.time() < lost_at:
            yield POLL_SECONDS
        if self._lineage.entry.serial != serial + 1:
            raise TryAgain

    def _convert(self, release: Release, name: str) -> Job:
        lineage, table, count = self._lineage, release.tables[name], FIRST_ITEMS
        while name in lineage.entry.converting and self.is_shared(release):
            conversion = table.conversion
            if not conversion.prepare():
                cursor = min(END, conversion.cursor + 1 + END * count // max(1, len(table.data)))
                # Try it first. A step that fails in the log would succeed on a node that replays it
                # with a repaired converter.
                conversion.values(cursor)
                yield from self._submit(release.step_name, "convert", name, cursor)
                fitting = int(count * STEP_SECONDS / max(self._step_seconds, 1e-6))
                count = max(1, min(fitting, 2 * count, ITEMS_MAX))
            yield POLL_SECONDS  # clients and followers get at least half of the time

    def _migrate(self, migration: Migration) -> Job:
        lineage, release, is_small = self._lineage, migration.release, migration.is_small
        if is_small:
            fits = migration.rehearse()
        else:
            with closing(self._fork(lambda: [migration.rehearse()])) as child:
                yield from _until(lambda: not child.is_running)
                (fits,) = child.results()
        nid = self._cluster.host.nid
        name = f"before-{lineage.name}-v{release.version}-{quote(nid, safe='')}.dat"
        path = os.path.abspath(os.path.join(self._cluster.folder, name))
        # A node alone switches before it serves anybody, while the snapshot is still being written.
        yield from self._save(path, waits=not is_small or len(self._cluster.machine_offers()) > 1)
        needs = {other: at for other, at in self._needs.items() if other != lineage.name and at > 1}
        entry = CatalogEntry(**lineage.record(release), needs=needs, backup=f"{path} on node {nid}")
        if fits:
            yield from self._switch(
                release.step_name, "switch", entry, migration.before, 2 * ITEMS_MAX, is_small
            )
        else:
            yield from self._rebuild(migration)
            yield from self._switch(MIGRATE, "replace", entry)
        self._cluster.host.log_info(
            f"{lineage.name} has version {release.version} now; the snapshot from before is {path}"
        )

    def _fork(self, function: Callable[[], Iterable[Any]]) -> ForkedJob:
        def detached() -> Iterable[Any]:
            work = self._lineage.work  # the child has no event loop and no readers to wake
            work.store.background_jobs.wake = work.feed = None
            return function()

        return ForkedJob(detached, self._cluster.folder)

    def _save(self, path: str, waits: bool) -> Job:
        saved = Future(("snapshot",))
        has_begun = self._cluster.save(saved, path)
        if waits or not has_begun:
            yield from _until(saved.done)
        if isinstance(saved.value, RaftException):
            saved.get()

    def _rebuild(self, migration: Migration) -> Job:
        self._cluster.host.log_warn(
            f"{self._lineage.name} is read-only until its `migrate` has walked all items; a "
            "migration with @converts would keep it writable"
        )
        yield from self._note(is_frozen=True, problem="")
        if not self._lineage.entry.is_frozen:  # a step of an earlier job came first
            raise TryAgain
        for field in migration.prefilled:
            yield from self._fill(migration.release, field)
        with closing(self._fork(migration.export)) as child:
            yield from _until(lambda: not child.is_running or not self.is_shared(migration.release))
            if child.is_running:
                raise TryAgain
            for title, items in child.results():
                yield from self._submit(MIGRATE, "load", title, items)

    def _switch(self, name: str, step: str, entry: CatalogEntry, *more: Any) -> Job:
        lineage = self._lineage
        if not self.is_shared(lineage.releases[entry.version]):
            raise TryAgain
        commands = self._cluster.meanings(lineage.name, entry.version)
        self.is_switching = True
        try:
            yield from self._submit(name, step, entry.encode(), commands, *more)
        finally:
            self.is_switching = False
            self._cluster.switched()
        if lineage.entry.version != entry.version:
            raise TryAgain


def _until(condition: Callable[[], bool]) -> Job:
    while not condition():
        yield POLL_SECONDS
