"""After a restart, find the other members and tell them this node's current address.

The log lists the members, but their addresses may be stale, for example after all pods were
restarted. So the node probes the listed addresses and dials the members where it finds them. Once a
leader is reachable, it corrects its own address through the log. It probes again whenever a member
is unreachable, because both nodes may have moved at once. `relocation` says which of the addresses
in its files it may use.
"""

import asyncio
import contextlib
import logging
from typing import Final

from msgspec import structs

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.membership.control import JOIN, OBSERVE, Control
from pyraft_fast._consensus.membership.join import (
    JOIN_SECONDS_MAX,
    PROBE_SECONDS_MAX,
    ask_leader,
    join_args,
)
from pyraft_fast._consensus.membership.other_clusters import OtherClusters
from pyraft_fast._consensus.membership.probes import Probe, ProbeReply, read_answer
from pyraft_fast._consensus.membership.relocation import Relocation
from pyraft_fast._consensus.membership.rollback_detector import twice
from pyraft_fast._consensus.transport.dialer import Unreachable, ask, look_up
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.identity import PeerHost
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._raft.membership import OBSERVER
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import (
    ClusterDown,
    MembershipError,
    ProtocolError,
    RaftException,
    RunsTwice,
    TryAgain,
)

AGAIN_SECONDS: Final = 1.0
# How long a restarted node waits for a leader before it explains why. Without -e, the user may
# have forgotten that its files belong to a cluster, so it says so sooner.
WAIT_SECONDS, UNLISTED_WAIT_SECONDS = 10.0, 2.0
FAILURES_BEFORE_WARNING: Final = 5  # failed announcements before a warning is logged


class Announcer:
    """Keeps a member and its cluster informed of each other's addresses."""

    def __init__(
        self,
        driver: Driver,
        control: Control,
        host: PeerHost,
        settings: Settings,
        links: PeerLinks,
        other_clusters: OtherClusters,
        relocation: Relocation,
    ) -> None:
        self._driver, self._raft, self._control = driver, driver.raft, control
        self._host, self._me, self._settings, self._links = host, host.identity, settings, links
        self._other_clusters = other_clusters
        self._relocation = relocation
        self._seeks_demotion = settings.observer  # until it is an observer; a promotion then stands

    async def watch_former_address(self) -> None:
        """Look for the same node at the address that a confined node has left.

        During the move, an answer proves that this node is a copy, and stops it. Copies have the
        original cluster's id, and would pass its addresses on to their clients, their new members
        and their other groups.

        After the move, this node may hold writes that the old files lack. An answer then comes
        from an old host that was started again, and causes only a warning.
        """
        me, reported = self._me, ""
        while self._relocation.is_confined:
            address = await self._find_double()
            if address and not self._is_move_recorded():
                self._host.crash(RunsTwice(twice(me.nid, address, me.addr)))
                return
            if address and address != reported:
                self._host.log(
                    logging.WARNING,
                    f"node {me.nid} has moved to {me.addr}, but also runs at {address}, on its "
                    "files from before the move. Stop that one and delete its folder, or its "
                    "clients may use outdated data. If that one is the original, stop this copy "
                    "instead, and make a separate cluster with `pyraft-fast restore`",
                )
            reported = address
            await asyncio.sleep(AGAIN_SECONDS)

    async def _find_double(self) -> str:
        """The address of a second process that answers as this node where it was, or ""."""
        me = self._me
        for found in await _probe_all(self._relocation.former_address, Probe(), self._host.auth):
            is_same = (found.cluster, found.incarnation) == (me.cluster, me.incarnation)
            if is_same and found.addr != me.addr:
                return found.addr
        return ""

    def _is_move_recorded(self) -> bool:
        # A majority may have committed the entry although this node does not know that, above all
        # after a restart. So it counts from the moment that a leader has put it into this log.
        member = self._raft.membership.get(self._me.nid)
        return member is not None and member.addr == self._me.addr

    async def run(self) -> None:
        """Announce this node's address, and keep looking for unreachable members.

        Returns when this node is removed or permanently refused.
        """
        rng = self._driver.system.new_rng()
        self._warn_of_flag()
        is_announced = False
        failures = 0
        loop = asyncio.get_running_loop()
        patience = WAIT_SECONDS if self._settings.others else UNLISTED_WAIT_SECONDS
        explain_at = loop.time() + patience

        while self._raft.role != Role.REMOVED:
            await self._check_relocation()
            is_settled = self._raft.leader and not self._relocation.is_confined
            if is_settled or (loop.time() >= explain_at and self._explain_wait()):
                explain_at = float("inf")

            me = self._raft.membership.get(self._me.nid)
            if self._is_only_voter() or (me is not None and me.role == OBSERVER):
                self._seeks_demotion = False
            is_moved = me is None or me.addr != self._me.addr
            if self._raft.leader and not (is_moved or self._seeks_demotion):
                is_announced = True

            try:
                if self._is_alone() or not (is_announced and self._reaches_all()):
                    await self._find_members()
                # Try even if no leader is known. There may be one that this node has never heard
                # of, and that is dialling its old address.
                if not is_announced and (is_moved or (self._raft.leader and self._seeks_demotion)):
                    await self._notify_leader()
                    is_announced = True
            except (Unreachable, ProtocolError, TryAgain, ClusterDown) as error:
                failures += 1
                level = logging.WARNING if failures == FAILURES_BEFORE_WARNING else logging.DEBUG
                what = "address" if is_moved else "role"
                self._host.log(level, f"the cluster does not know this node's {what} yet: {error}")
            except RunsTwice as error:
                self._host.crash(error)
                return
            except RaftException as error:
                self._host.log(logging.ERROR, f"the cluster refuses this node: {error}")
                return
            await asyncio.sleep(AGAIN_SECONDS * rng.uniform(0.5, 1.5))

    def _warn_of_flag(self) -> None:
        """A voter may still have --observer by oversight, after a promotion or `recover`."""
        me = self._raft.membership.get(self._me.nid)
        if not self._settings.observer or me is None or not me.is_voter:
            return
        if self._is_only_voter():
            text = (
                "this node has --observer, but keeps its vote because it is the only voter. Remove "
                "that flag, or it will give up its vote at a later start"
            )
        else:
            text = (
                "this node gives up its vote, because it has --observer. If it should vote, start "
                f"it without that flag, and send RAFT NODE PROMOTE {me.nid}"
            )
        self._host.log(logging.WARNING, text)

    def _is_only_voter(self) -> bool:
        return [voter.nid for voter in self._raft.membership.voters] == [self._me.nid]

    async def _check_relocation(self) -> None:
        log = self._raft.log
        if self._raft.leader and log.config_index <= min(log.commit, log.stable):
            await self._relocation.recorded(self._raft.membership)

    def _explain_wait(self) -> bool:
        """Warn if the node avoids some members, or reaches no majority. Returns whether it did."""
        avoided = [
            f"node {member.nid} at {member.addr}"
            for member in self._raft.membership.members
            if member.nid != self._me.nid
            and not (self._links.is_up(member.nid) or self._relocation.allows(member.addr))
        ]
        if avoided:
            self._host.log(
                logging.WARNING,
                f"the files in {self._settings.folder} come from "
                f"{self._relocation.former_address}, and -e lists other addresses than they do, so "
                f"this node does not contact {', '.join(avoided)}. If it has moved, list the "
                "members' present addresses in -e. If the files are a copy, make a separate "
                "cluster of them with `pyraft-fast restore`",
            )
            return True

        voters = self._raft.membership.voters
        missing = [m for m in voters if m.nid != self._me.nid and not self._links.is_up(m.nid)]
        if not missing or 2 * len(missing) < len(voters):
            return False
        awaited = ", ".join(f"node {member.nid} at {member.addr}" for member in missing)
        self._host.log(
            logging.WARNING,
            f"the files in {self._settings.folder} belong to a cluster of {len(voters)}, so this "
            f"node waits for {awaited}. If they have moved, list their new addresses in -e. If "
            "they are gone for good, `pyraft-fast recover` keeps the data. To start afresh, use an "
            "empty --dir",
        )
        return True

    def _is_alone(self) -> bool:
        return len(self._raft.membership.members) == 1

    def _reaches_all(self) -> bool:
        nids = [member.nid for member in self._raft.membership.members]
        return all(self._links.is_up(nid) for nid in nids if nid != self._me.nid)

    async def _notify_leader(self) -> None:
        args = join_args(self._me.cluster, self._me, overwrites=False)
        op = OBSERVE if self._settings.observer and not self._is_only_voter() else JOIN
        if self._raft.leader:
            await self._control.ask_leader(op, args)
            return
        last: RaftException = Unreachable("no other member answers")
        known = [m.addr for m in self._raft.membership.members if m.nid != self._me.nid]
        listed = [address for _, address in self._settings.others]
        for address in dict.fromkeys([*listed, *filter(self._relocation.allows, known)]):
            try:
                await ask_leader(address, op, args, JOIN_SECONDS_MAX, self._host.auth)
                return
            except (Unreachable, ProtocolError, TryAgain, ClusterDown) as error:
                last = error
        raise last

    async def _find_members(self) -> None:
        """Probe the listed addresses, and dial members where they are now."""
        await asyncio.gather(*(self._find_at(text) for _, text in self._settings.others))

    async def _find_at(self, text: str) -> None:
        own = self._me.cluster
        probe = Probe(addr=self._me.addr, cluster=own) if self._is_alone() else Probe()
        for answer in await _probe_all(text, probe, self._host.auth):
            member = self._raft.membership.get(answer.nid)
            if member and answer.cluster == own and answer.incarnation == member.incarnation:
                if answer.addr != member.addr or not self._relocation.allows(answer.addr):
                    self._links.hint(answer.nid, answer.addr)
                self._relocation.met(answer.nid, answer.addr)
            self._other_clusters.seen(answer.addr, answer.cluster, own)


async def _probe_all(text: str, probe: Probe, auth: Authenticator | None) -> list[ProbeReply]:
    """Probe every address that `text` resolves to, and return the answers that arrive."""
    answers: list[ProbeReply] = []
    try:
        addresses = await look_up(text)
    except Unreachable:
        return answers
    for address in addresses:
        with contextlib.suppress(Unreachable, ProtocolError, MembershipError, TryAgain):
            reply = await ask(address, "PROBE", structs.asdict(probe), PROBE_SECONDS_MAX, auth)
            answers.append(read_answer(reply))
    return answers
