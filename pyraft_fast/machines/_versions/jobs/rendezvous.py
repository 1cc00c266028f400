"""Makes the machines of one release switch together.

Suppose a release takes both Shop and Bank to version 2, and Shop 2 calls Bank 2. If Shop switched
and Bank's migration then failed, Shop could neither work nor go back. So each migration announces
its `MigrationPhase`, and waits until the others have come as far. Phases exist only in the leader's
memory.

If Shop's `migrate` itself calls Bank 2, it fails for as long as Bank has version 1. That failure is
recorded as NEEDS_OTHER, and makes Shop a *dependent*: Bank no longer waits for it, and goes first.
"""

from collections.abc import Callable, Iterable
from enum import IntEnum

from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._versions.catalog.problems import Problem
from pyraft_fast.machines._versions.jobs.job_context import POLL_SECONDS, JobContext, no_job
from pyraft_fast.machines._versions.serving.lineage import Job


class MigrationPhase(IntEnum):
    """How far a machine's current attempt to migrate has come."""

    UNREHEARSED = 0
    REHEARSED = 1
    CONVERTED = 2  # its converted values have been sent ahead
    PREPARED = 3  # only the switch is left


class Rendezvous:
    """One machine's side of the waiting. `everyone` gives all machines' sides, including this."""

    def __init__(self, context: JobContext, everyone: Callable[[], Iterable[Rendezvous]]) -> None:
        self._context = context
        self._everyone = everyone
        self.lineage = context.lineage
        self.phase = MigrationPhase.UNREHEARSED

    def withdraw(self) -> None:
        """End an attempt, on whose progress the other machines must then not count."""
        self.phase = MigrationPhase.UNREHEARSED

    def reach(
        self, phase: MigrationPhase, meanwhile: Callable[[], Iterable[float]] = no_job
    ) -> Job:
        """Announce a phase, and wait until all partners have reached it.

        The job `meanwhile` runs before each pause. If a partner has failed, we record that, let our
        machine take writes again, and raise TryAgain.
        """
        self.phase = phase
        while any(partner.phase < phase for partner in self.partners()):
            if obstacle := self.obstacle():
                yield from self._context.update_entry(problem=obstacle, is_frozen=False)
                raise TryAgain
            yield from meanwhile()
            yield POLL_SECONDS

    def obstacle(self) -> str:
        """Return the problem to record if a partner has failed, or ""."""
        for partner in self.partners():
            # Once it has passed a new rehearsal, its recorded failure is out of date.
            if partner.phase is MigrationPhase.UNREHEARSED and partner.lineage.entry.has(
                Problem.FAILED
            ):
                return f"it waits for the migration of {partner.lineage.name}, which has failed"
        return ""

    def others(self) -> list[Rendezvous]:
        return [other for other in self._everyone() if other is not self]

    def partners(self) -> list[Rendezvous]:
        """The machines that switch with this one: those that are due, except dependents."""
        return [other for other in self.others() if other._is_due() and not other._is_dependent()]

    def has_dependents(self) -> bool:
        """Whether another machine's `migrate` cannot run until some machine has switched."""
        return any(other._is_due() and other._is_dependent() for other in self.others())

    def _is_due(self) -> bool:
        release = self.lineage.next
        return release is not None and self._context.is_shared(release)

    def _is_dependent(self) -> bool:
        return self.lineage.entry.has(Problem.NEEDS_OTHER)
