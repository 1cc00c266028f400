"""The leader's jobs that store missing defaults, and delete the records' fields in `drops`.

When a release adds `Order.id`, the items in the machine's field `orders` lack it. `completion`
computes their completed values in pages. Here we decide which of the machine's fields is next, and
send each page through the log as a "fill" step. The step "filled" records that the field is done.
An argument called `field` is always a machine's field like `orders`, and never a record's.

Normally that waits until all nodes share the class, since the release may still be rolled back. But
reads get TryAgain for items that lack a generated default, and the next rollout may begin before we
are through. So during a rollout we *unblock* such fields: we complete only those items, and only if
the recorded class has that default too.
"""

from collections.abc import Generator, Iterator
from contextlib import closing
from functools import partial

from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.catalog.problems import Problem
from pyraft_fast.machines._versions.jobs.job_context import DECLINED, POLL_SECONDS, JobContext
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import record_fields
from pyraft_fast.machines._versions.serving.completion import Page, fills
from pyraft_fast.machines._versions.serving.lineage import Job


class CompletionJobs:
    """Chooses and runs the completions of one machine."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._lineage = context.lineage
        self._unblocked: set[str] = set()  # the fields that `_unblock` has begun in this rollout

    # When all nodes share the class

    def due(self, release: Release) -> Job | None:
        """Return the job for the next incomplete field of a recorded class, or None."""
        complete = self._lineage.entry.complete
        fields = [field for field in release.with_defaults if field not in complete]
        fields += [release.dropped[path] for path in self._pending_drops(release)]
        return self._complete(release, fields[0]) if fields else None

    def _pending_drops(self, release: Release) -> list[str]:
        """Return the paths in the class's `drops` whose data have yet to be deleted.

        Even a path that is not in `entry.removed` needs one pass, since a copied record can bring a
        field into a dict that never declared it.
        """
        entry = self._lineage.entry
        # The step "filled" takes a deleted path out of `removed`. One that is listed there again
        # may have data again.
        done = {*entry.dropped} - entry.removed.keys()
        return sorted(release.dropped.keys() - done)

    def _complete(self, release: Release, field: str) -> Job:
        serial_before = self._lineage.entry.serial
        yield from self._fill(release, field)
        has_sent_values = self._lineage.entry.serial != serial_before

        # The feed does not report completed values, since its readers take defaults from their own
        # class. That goes wrong if the default is generated, or if a later release has changed it
        # and old items keep the first one (`first_defaults`). The readers must then start over.
        has_first_defaults = bool(release.view_of(field).first_defaults)
        restarts_feed = has_sent_values and (field in release.with_generated or has_first_defaults)
        dropped = [path for path in self._pending_drops(release) if release.dropped[path] == field]
        yield from self._context.submit("filled", field, restarts_feed, *dropped)

    def _fill(self, release: Release, field: str) -> Job:
        """Send all pages of a field.

        Default factories are the program's code. They run in a child process if an earlier child
        has died (ENDED_EARLY), or if they are suspected of having stalled or crashed a node.
        """
        context = self._context
        pages = fills(release, field)
        if not self._lineage.entry.has(Problem.ENDED_EARLY):
            is_done = yield from self._send_supervised(release, field, pages)
            if is_done:
                return

        context.show_progress(f"filling {field} in a separate process")
        # The child inherits the generator, and so continues after the pages sent above.
        with closing(context.fork(lambda: map(tuple, pages))) as child:
            yield from context.join(child, release)
            for page in child.results():
                yield from self._send_page(release, field, Page(*page))

    # During a rollout

    def due_during_rollout(self, release: Release) -> Job | None:
        """Return the job that unblocks the next field, or None."""
        fields = _with_agreed_defaults(release, self._lineage.entry) - self._unblocked
        return self._unblock(release, min(fields)) if fields else None

    def end_rollout(self) -> None:
        """Let the next rollout unblock the same fields again."""
        self._unblocked.clear()

    def _unblock(self, release: Release, field: str) -> Job:
        # We try again only if the job is interrupted. If the program's code fails or is declined,
        # the field has to wait for `_complete`. We cannot use a child process as `_fill` does,
        # since `context.join` raises TryAgain while the class is not shared.
        self._unblocked.add(field)
        try:
            pages = fills(release, field, only_generated=True)
            yield from self._send_supervised(release, field, pages)
        except TryAgain, GeneratorExit:
            self._unblocked.discard(field)
            raise

    # For both

    def _send_supervised(
        self, release: Release, field: str, pages: Iterator[Page]
    ) -> Generator[float, None, bool]:
        """Compute pages in this process, under a time limit, and send them.

        Returns False if the work is *declined*, because it is suspected of having stalled or
        crashed a node.
        """
        # A suspicion applies to one identity. This one includes the class's fingerprint, so that a
        # corrected class gets a new chance.
        identity = [f"the filling of {self._lineage.name}.{field}", release.code]
        while True:
            page = self._context.supervised(partial(next, pages, None), identity)
            if page is DECLINED:
                return False
            if page is None:
                return True
            yield from self._send_page(release, field, page)

    def _send_page(self, release: Release, field: str, page: Page) -> Job:
        """Submit a page. Raises TryAgain if the classes have changed meanwhile."""
        context = self._context
        schema_before = self._lineage.entry.schema
        item_count = max(len(release.view_of(field).data), 1)
        context.show_progress(f"filling {field}: {min(page.visited / item_count, 1):.0%}")
        if page.items:
            yield from context.submit("fill", page.store_name, page.items)
        else:
            yield POLL_SECONDS

        # A full pass must stop when a rollout begins, but `_unblock` is meant to run during one.
        may_go_on = context.is_shared(release) or field in self._unblocked
        if not may_go_on or self._lineage.entry.schema != schema_before:
            raise TryAgain


def _with_agreed_defaults(release: Release, entry: CatalogEntry) -> set[str]:
    """Return the fields whose generated defaults can be stored even during a rollout.

    Suppose `Order.id` is the only generated default in `orders`. Then `orders` qualifies if its
    recorded type already has an `id`; we compare names, not whole paths. A class is recorded
    only once all nodes have it, so they have all agreed on that `id`, even if their classes
    differ now. A field is left out if this class drops a path in it, and waits for the full
    pass.
    """
    recorded = set()
    candidates = set(release.with_generated) - set(release.dropped.values())
    for name in entry.schema.keys() & candidates:
        known = {path.rpartition(".")[2] for path in record_fields("", entry.schema[name])}
        records = release.description.shape.value_types[name].traits.records
        generated = (
            field for record in records for field, _ in record.fields if field.is_generated
        )
        if {field.stored_name for field in generated} <= known:
            recorded.add(name)
    return recorded
