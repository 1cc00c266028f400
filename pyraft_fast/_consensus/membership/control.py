"""Control requests to the leader: membership changes, joins and leadership transfers.

A request comes from the serving process, or from another node on a one-shot connection. Only the
leader executes it; other nodes redirect to the leader. The answer is sent once the change is
committed, or is an error that says whether to retry. A new node may use an existing member's id
only if it clearly replaces that member.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.serialization import convert
from pyraft_fast._config.address import check_nid, parse_address
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.membership.join import PROBE_SECONDS_MAX, ask_leader
from pyraft_fast._consensus.membership.probes import ProbeReply, read_answer
from pyraft_fast._consensus.membership.rollback_detector import twice
from pyraft_fast._consensus.transport.dialer import OTHER_CLUSTER, Unanswered, Unreachable, ask_any
from pyraft_fast._consensus.transport.frames import ChangeArgs, ControlArgs, JoinArgs, TransferArgs
from pyraft_fast._consensus.transport.identity import PeerHost
from pyraft_fast._ipc.pipe import OPS
from pyraft_fast._raft.membership import OBSERVER, Member
from pyraft_fast._raft.transfer import is_unready
from pyraft_fast.errors import (
    ClusterDown,
    MembershipError,
    ProtocolError,
    RaftException,
    RunsTwice,
    TryAgain,
    Uncertain,
)

COMMIT_SECONDS_MAX: Final = 1.8
FORWARD_SECONDS_MAX: Final = 2.0
READY_SECONDS_MAX: Final = 1.0  # the part of a transfer's time that may go to an unready target
READY_POLL_SECONDS: Final = 0.05
TRANSFER_SECONDS_MAX: Final = 1.8
# Requests to join.
JOIN: Final = "JOIN"
OBSERVE: Final = "OBSERVE"


class Control:
    """Executes control requests on the leader, and forwards them on other nodes.

    `met` is called with the id and address of each node that asks to join.
    """

    def __init__(self, driver: Driver, host: PeerHost, met: Callable[[str, str], None]) -> None:
        self._met = met
        self._driver, self._raft = driver, driver.raft
        self._cluster, self._auth = host.identity.cluster, host.auth
        self._observers: set[int] = set()  # incarnations invited as observers

    @property
    def _leader_addr(self) -> str:
        return self._driver.address_of(self._raft.leader)

    async def from_peer(self, op: str, args: dict[str, object]) -> dict[str, object]:
        """Answer JOIN, OBSERVE, CHANGE or TRANSFER of another node. Raises RaftException."""
        what = f"a {op} request"
        if convert(args, ControlArgs, what).cluster != self._cluster:
            raise MembershipError(f"node {self._raft.nid} {OTHER_CLUSTER} ({self._cluster:016x})")
        if not self._raft.is_leader:
            return {"redirect": self._leader_addr}
        if op in (JOIN, OBSERVE):
            try:
                return await self._join(convert(args, JoinArgs, what), op == OBSERVE)
            except Uncertain as error:  # a joining node can safely retry
                raise TryAgain(str(error)) from error
        if op == "CHANGE":
            return await self._change(convert(args, ChangeArgs, what))
        if op == "TRANSFER":
            return await self._transfer(convert(args, TransferArgs, what).nid)
        raise ProtocolError(f"unknown request {op!r:.40}")

    async def change(self, op: str, nid: str, addr: str) -> None:
        """Change the membership, via the leader if necessary. Raises RaftException."""
        if op not in OPS:
            raise MembershipError(f"unknown membership change {op!r}")
        check_nid(nid)
        if addr:
            parse_address(addr)
        await self.ask_leader("CHANGE", {"op": op, "nid": nid, "addr": addr, "incarnation": 0})

    async def transfer(self, nid: str) -> None:
        """Transfer leadership to `nid`, or to the best successor if "". Raises RaftException."""
        await self.ask_leader("TRANSFER", {"nid": nid})

    async def ask_leader(self, op: str, args: dict[str, object]) -> None:
        """Have the leader, which may be this node, execute `op`. Raises RaftException."""
        args = {"cluster": self._cluster, **args}
        value = await self.from_peer(op, args)
        if "redirect" not in value:
            return
        if not self._leader_addr:
            raise ClusterDown("no leader is known; nothing was changed")
        try:
            await ask_leader(self._leader_addr, op, args, FORWARD_SECONDS_MAX, self._auth)
        except Unanswered as error:
            kind = TryAgain if op in (JOIN, OBSERVE) else Uncertain
            raise kind(f"the leader may still do it: {error}") from error
        except (Unreachable, ProtocolError) as error:
            raise TryAgain(f"the leader cannot be reached: {error}") from error

    async def _join(self, args: JoinArgs, observes: bool) -> dict[str, object]:
        nid, addr, incarnation = check_nid(args.nid), args.addr, args.incarnation
        parse_address(addr)
        self._met(nid, addr)
        observes = observes or incarnation in self._observers

        known = self._raft.membership.get(nid)
        if known is None:
            await self._check_reachable(nid, addr, incarnation)
            await self._commit_change("observe" if observes else "add", nid, addr, incarnation)
        elif known.incarnation == incarnation:
            # The same files: the node has moved, gives up its vote, or repeats its request.
            if known.addr != addr:
                await self._check_reachable(nid, addr, incarnation)
                await self._check_old_address(known, addr)
                op = "observe" if observes else "address"
                await self._commit_change(op, nid, addr, incarnation)
            elif observes and known.role != OBSERVER:
                await self._commit_change("observe", nid, addr, incarnation)
            else:
                await self._wait_for_member(nid, incarnation)
        elif known.addr == addr or args.overwrite:
            # A new incarnation has none of the old one's votes or entries, so it cannot simply
            # take over that one's place as a voter (thesis section 3.8).
            op = "observe" if observes else "rejoin"
            await self._commit_change(op, nid, addr, incarnation)
            self._driver.log(
                logging.WARNING,
                f"node {nid} at {addr} has returned without its files; it starts over as a learner",
            )
        else:
            raise MembershipError(
                f"node id {nid} is taken by {known.addr}; "
                "start with -o to replace it, or choose another id with -i"
            )
        return {}

    async def _probe(self, addr: str) -> ProbeReply:
        return read_answer(await ask_any(addr, "PROBE", {}, PROBE_SECONDS_MAX, self._auth))

    async def _check_reachable(self, nid: str, addr: str, incarnation: int) -> None:
        """Raise TryAgain unless the node is reachable at the address it advertises."""
        advice = f"start node {nid} with -a set to the address at which others reach it"
        try:
            found = await self._probe(addr)
        except (Unreachable, ProtocolError) as error:
            text = f"node {self._raft.nid} does not find it at {addr} ({error})"
            raise TryAgain(f"{text}; {advice}") from error
        if (found.nid, found.incarnation) != (nid, incarnation):
            raise TryAgain(f"at {addr} there is node {found.nid}; {advice}")

    async def _check_old_address(self, known: Member, addr: str) -> None:
        """Raise RunsTwice if a node that has moved still answers at its old address."""
        try:
            found = await self._probe(known.addr)
        except RaftException:
            return
        if found.incarnation == known.incarnation and found.addr != addr:
            raise RunsTwice(twice(known.nid, found.addr, addr))

    async def _change(self, args: ChangeArgs) -> dict[str, object]:
        op, nid, addr, incarnation = args.op, args.nid, args.addr, args.incarnation
        if op not in OPS:
            raise MembershipError(f"unknown membership change {op!r}")
        if op in ("add", "observe"):
            await self._invite(nid, addr, op == "observe")
        else:
            await self._commit_change(op, nid, addr, incarnation)
        return {}

    async def _invite(self, nid: str, addr: str, observes: bool) -> None:
        """Add a running node that is looking for a cluster, by telling it whom to ask."""
        known = self._raft.membership.get(nid)
        if known is not None:
            raise MembershipError(f"node {nid} is a member already, at {known.addr}")

        try:
            answer = await self._probe(addr)
            if answer.nid != nid:
                raise MembershipError(f"the node at {addr} is {answer.nid}, not {nid}")
            if answer.removed:
                raise MembershipError(
                    f"node {nid} at {addr} was removed from its cluster; stop it, empty its "
                    "folder and start it again with -e naming a present member"
                )
            if answer.cluster:
                raise MembershipError(f"node {nid} at {addr} belongs to a cluster already")

            if observes:
                self._observers.add(answer.incarnation)
            invitation: dict[str, object] = {"addr": self._leader_addr}
            await ask_any(addr, "INVITE", invitation, PROBE_SECONDS_MAX, self._auth)
        except (Unreachable, ProtocolError) as error:
            raise MembershipError(
                f"node {nid} does not answer at {addr}; start it first, with -e naming a member"
            ) from error

        try:
            await self._wait_for_member(nid, answer.incarnation)
        finally:
            self._observers.discard(answer.incarnation)

    async def _transfer(self, nid: str) -> dict[str, object]:
        # A node that was just promoted is ready in a moment. One that replays its log may not be.
        loop = asyncio.get_running_loop()
        began = loop.time()
        while self._raft.is_leader and is_unready(self._raft, nid):
            if loop.time() - began >= READY_SECONDS_MAX:
                raise TryAgain(f"node {nid} is not ready to serve clients; nothing was changed")
            await asyncio.sleep(READY_POLL_SECONDS)
        await self._hand_over(nid, TRANSFER_SECONDS_MAX - (loop.time() - began))
        return {}

    async def _hand_over(self, nid: str, seconds: float) -> None:
        self._raft.transfer(nid or None)
        self._driver.wake()
        try:
            async with asyncio.timeout(seconds):
                while self._raft.is_leader or not self._raft.leader:
                    await self._driver.changed()
        except TimeoutError as error:
            raise TryAgain("no node took over leadership in time") from error

    async def hand_over(self, seconds: float) -> None:
        """Transfer leadership to the best successor, if this node leads and there is another voter.

        Raises TryAgain if no node takes over within `seconds`.
        """
        if self._raft.is_leader and len(self._raft.membership.voters) > 1:
            await self._hand_over("", seconds)

    async def _commit_change(self, op: str, nid: str, addr: str, incarnation: int) -> None:
        index = self._driver.propose_change(op, nid, addr, incarnation)
        await self._wait_for_commit(lambda: self._raft.log.commit >= index)

    async def _wait_for_member(self, nid: str, incarnation: int) -> None:
        def is_member() -> bool:
            found = self._raft.committed_membership.get(nid)
            return found is not None and found.incarnation == incarnation

        await self._wait_for_commit(is_member)

    async def _wait_for_commit(self, condition: Callable[[], bool]) -> None:
        """Wait until a commit makes `condition` true. Raises Uncertain."""
        try:
            async with asyncio.timeout(COMMIT_SECONDS_MAX):
                while not condition():
                    if not self._raft.is_leader:
                        raise Uncertain("the leadership moved; the change may still take effect")
                    await self._driver.changed()
        except TimeoutError as error:
            raise Uncertain("no majority answered; the change may still take effect") from error
