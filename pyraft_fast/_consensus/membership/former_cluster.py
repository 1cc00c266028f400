"""Keeps a node that has neither files nor a list from founding a second cluster.

The first node of a cluster needs no `-e`. If it loses its disk, nothing on its host tells it from a
new node. But the other members keep dialling its address, and each greeting names the node that it
is meant for. So before a node founds a cluster alone, it listens for a little longer than they
pause between two attempts (`link.redial_seconds_max`):

    who has called                 the node
    nobody                         founds a cluster
    members that have a leader     joins them, as it would with `-e`
    members without a leader       waits for one; but with `-l`, it soon founds a cluster on that
    nodes that have started over   founds a cluster

If the others were down or cut off, their calls come too late. The node then stops as soon as they
have a leader, because two clusters would take writes. A small file keeps it stopped. It may have
acknowledged writes of its own, so it does not give up its files by itself.

A stale member cannot stop a cluster that was made on purpose. `restore` and `--expect 1` found one
without listening. A node is never stopped if its data come from a backup or from `recover`, if it
has ever had another member, or by nodes that are too few to elect a leader.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection
from typing import Final

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.membership.founding import Join
from pyraft_fast._consensus.membership.join import (
    PROBE_SECONDS_MAX,
    ROUND_SECONDS,
    WARN_AGAIN_SECONDS,
    request_to_join,
)
from pyraft_fast._consensus.membership.probes import ProbeReply, read_answer
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.dialer import ask_any
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.identity import Hello, Identity
from pyraft_fast._consensus.transport.link import redial_seconds_max
from pyraft_fast._raft.membership import Membership
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small, write_small
from pyraft_fast.errors import RaftException, StartError

LISTENING_PAUSES: Final = 2  # how long to listen; jitter makes a pause up to 1.5 times as long
ELECTION_SECONDS: Final = 2.0  # for which a node with `-l` waits for its callers to have a leader


def led_cluster(own_addr: str, answers: Collection[ProbeReply | None]) -> Join | None:
    """The cluster of a caller that has a leader. One that names this node is out of date."""
    for answer in answers:
        if answer and not answer.removed and answer.leader_addr not in ("", own_addr):
            addresses = tuple(dict.fromkeys([answer.leader_addr, answer.addr]))
            return Join(answer.cluster, addresses)
    return None


def have_started_over(answers: Collection[ProbeReply | None]) -> bool:
    """Whether no caller is a member any more. A silent one may still have the data."""
    return all(answer and (answer.removed or not answer.cluster) for answer in answers)


def may_be_accident(settings: Settings, membership: Membership) -> bool:
    """Whether a node has founded this cluster without being told to, and has stayed alone."""
    is_told = settings.others or settings.expect or settings.backup or membership.ancestors
    return not (is_told or membership.removed) and len(membership.members) == 1


class FormerCluster:
    """Keeps track of the nodes that take this one for a member of their cluster."""

    def __init__(
        self,
        settings: Settings,
        disk: Disk,
        log: Callable[[int, str], None],
        auth: Authenticator | None,
    ) -> None:
        self._settings = settings
        self._disk = disk
        self._throttled_log = ThrottledLog(log, WARN_AGAIN_SECONDS)
        self._auth = auth
        self._path = NodeFile.SECOND.path(settings.folder, settings.nid)
        self._callers: dict[str, None] = {}  # their addresses, the latest last
        self._called = asyncio.Event()

    def greeted(self, hello: Hello, own_cluster: int) -> None:
        """Take note of a greeting. `own_cluster` is 0 while this node has none."""
        if hello.to_nid == self._settings.nid and hello.caller.cluster != own_cluster:
            self._callers.pop(hello.caller.addr, None)
            self._callers[hello.caller.addr] = None
            if len(self._callers) > MEMBERS_MAX:
                del self._callers[next(iter(self._callers))]
            self._called.set()

    async def is_called(self) -> bool:
        """Listen for as long as a running member needs to call, and return whether one has."""
        seconds = LISTENING_PAUSES * redial_seconds_max(self._settings.addr)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._called.wait(), seconds)
        return self._called.is_set()

    async def rejoin(self, me: Identity) -> Join | None:
        """Return the callers' cluster once it has accepted this node, or None to found one.

        Raises StartError if it refuses the node.
        """
        settings, loop = self._settings, asyncio.get_running_loop()
        election_ends = loop.time() + ELECTION_SECONDS
        while True:
            answers = await self._probe_callers()
            is_overdue = loop.time() >= election_ends
            if found := led_cluster(me.addr, answers):
                reason = await request_to_join(found, me, settings, self._auth)
                if not reason:
                    return found
                self._throttled_log.log(logging.INFO, f"looking for the cluster: {reason}")
            elif have_started_over(answers) or (settings.backup and is_overdue):
                return None
            elif is_overdue:
                self._throttled_log.log(logging.WARNING, self._why_waiting())
            await asyncio.sleep(ROUND_SECONDS)

    def _why_waiting(self) -> str:
        return (
            f"node {self._settings.nid} has no files, but is still a member of a cluster that has "
            f"called from {', '.join(sorted(self._callers))}. It will join when that has a leader, "
            "so start the other members. If too many are lost, run `pyraft-fast recover` on one "
            "that is left, and give this node -e. To found an empty cluster instead, restart it "
            "with --expect 1"
        )

    async def watch(self, cluster: int, membership: Callable[[], Membership]) -> None:
        """Raise StartError if this node turns out to have founded a second cluster."""
        loop = asyncio.get_running_loop()
        while await self._called.wait() and may_be_accident(self._settings, membership()):
            found = led_cluster(self._settings.addr, await self._probe_callers())
            if found and found.cluster != cluster and may_be_accident(self._settings, membership()):
                address = found.addresses[0]
                await loop.run_in_executor(
                    None, write_small, self._path, [cluster, address], self._disk
                )
                raise self._refusal(address)
            self._callers.clear()
            self._called.clear()
            await asyncio.sleep(ROUND_SECONDS)

    def refuse_second(self, cluster: int) -> None:
        """Raise StartError if `watch` has stopped this cluster before. Reads a file."""
        match read_small(self._path, self._disk):
            case [int(stopped), str(address)] if stopped == cluster:
                raise self._refusal(address)

    def _refusal(self, address: str) -> StartError:
        nid, folder = self._settings.nid, self._settings.folder
        return StartError(
            f"node {nid} has founded a cluster of its own, but is also a member of the one at "
            f"{address}, so their clients would see different data. To join that one again, move "
            f"this node's files out of {folder} and start it; `pyraft-fast log` shows what was "
            f"written to them. To keep both clusters, send RAFT NODE DEL {nid} to {address}, and "
            f"delete {self._path}"
        )

    async def _probe_callers(self) -> list[ProbeReply | None]:
        return await asyncio.gather(*map(self._probe, self._callers))

    async def _probe(self, address: str) -> ProbeReply | None:
        try:
            return read_answer(await ask_any(address, "PROBE", {}, PROBE_SECONDS_MAX, self._auth))
        except RaftException:
            return None
