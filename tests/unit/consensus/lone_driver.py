"""A driver over the real Raft core, with a disk whose writes finish when the test says so."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import cast
from unittest.mock import MagicMock

from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.log.writer import WriteJob, write_job
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.snapshots.newest import NewestSnapshot
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast._consensus.transport.proposals import new_proposal
from pyraft_fast._ipc.system import OS
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._native._system import now_ms
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.work import RaftConfig
from tests.unit.raft.single import CONFIG, members, raft_of

CONFIG_SMALL = CONFIG._replace(uncommitted_bytes_max=1000)


class LoneDriver:
    """The driver of node "1" in a cluster of `voters`, with a record of its outputs."""

    def __init__(
        self,
        folder: Path,
        voters: int,
        config: RaftConfig = CONFIG_SMALL,
        membership: Membership | None = None,
    ) -> None:
        self.writes: list[WriteJob] = []
        self.roles: list[str] = []  # as reported
        self.serves: list[bool] = []  # reported with each role
        self.resends = 0
        self.on_write: Callable[[WriteJob], object] = lambda _: None
        self.links = MagicMock()
        self.links.moved_bytes.return_value = self.links.queued_bytes.return_value = 0
        self.links.is_up.return_value = True
        self.mailbox = Mailbox.create(4096)
        self.fits = {
            disk_space.TAIL_BYTES: 1000,
            disk_space.TAIL_BYTES_MAX: 1000,
        }  # entries per byte limit
        self.disk = SimpleNamespace(
            is_idle=lambda: False,
            listen=lambda: None,
            submit=self._submit,
            compact=lambda keep_from: None,
            attach_driver=lambda **hooks: vars(self.disk).update(hooks),
        )
        self.serving = SimpleNamespace(
            role=self._role,
            resend=self._resend,
            want_snapshot=MagicMock(),
            note=MagicMock(),
            wake=MagicMock(),
        )
        host = MagicMock()
        host.identity = Identity(7, "1", "host1:1", 1)
        server = MagicMock()
        server.callers.return_value = {}
        raft = raft_of(membership=membership or members(voters), config=config)
        self.publisher = MagicMock(published=0, named="")
        self.publisher.has_published = self._has_published
        self.newest = NewestSnapshot(host.log)
        parts = SimpleNamespace(
            clock=SimpleNamespace(now=now_ms),
            raft=raft,
            host=host,
            serving=self.serving,
            wal=SimpleNamespace(
                begin_of_last=lambda bytes_max, index: index - self.fits[bytes_max],
                size_bytes=0,
                last=0,
                bytes_from=lambda index: 0,
                leave=lambda *_: None,
            ),
            writer=self.disk,
            publisher=self.publisher,
            links=self.links,
            server=server,
            pool=None,
            newest_snapshot=self.newest,
            folder=str(folder),
            mailbox=self.mailbox,
            wake_serving=self.serving.wake,
            system=OS,
            history=MagicMock(files=None),
        )
        self.driver = Driver(cast(MemberParts, parts))

    def _has_published(self, index: int) -> bool:
        return self.publisher.published >= index and not self.publisher.is_blocked

    def _submit(self, job: object) -> None:
        if isinstance(job, WriteJob):
            self.writes.append(job)
            self.on_write(job)

    def _role(self, *told: object) -> None:
        self.roles.append(str(told[0]))
        self.serves.append(bool(told[-1]))

    def _resend(self) -> None:
        self.resends += 1

    def disk_done(self) -> None:
        """Finish every write that was handed to the disk."""
        writes, self.writes = self.writes, []
        for write in writes:
            write.done()
        self.disk.on_reported()

    def propose(self, number: int, size: int) -> None:
        self.driver.propose(new_proposal(1, 1, number, 1, b"x" * size))


async def until(condition: Callable[[], object]) -> None:
    async def wait() -> None:
        while not condition():
            await asyncio.sleep(0.001)

    await asyncio.wait_for(wait(), 10)


async def leading(bench: LoneDriver) -> None:
    await until(lambda: bench.driver.raft.is_leader)
    await until(lambda: bench.writes)
    bench.disk_done()
    await until(lambda: bench.driver.raft.log.commit)
    await until(lambda: bench.resends)


def job_of(state, records, first_index, done, may_wait=False):
    job = write_job(state, records, first_index, done)
    job.may_wait = may_wait
    return job
