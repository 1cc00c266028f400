"""Detect nodes that run on outdated or copied files, by remembering their history.

A node's files hold its promises: its votes, and the entries that others rely on. Operators may
restore an old copy, reset a virtual machine, or start a copy next to the original. The node then
forgets promises, or two nodes make different ones under one name, and majorities become unsafe.

A node cannot detect this from its own files. The others can, for as long as they keep running. They
refuse its links, so that its votes and replies do not count. There are two checks:

- Every start has a number, and the files record the latest. Files that lack a start we have seen
  are outdated, or are a copy of files in use.
- A node must still have the committed entries that it acknowledged to a leader.

If two copies run, the one at the address in the membership stays. That need not be the original, so
no message says which is which. A copy of live files knows the latest start, and can pass for a
restart until the original is heard from. The leader catches it when it asks to change its address
(`Control`).

Start numbers cannot decide between a moved node and its old host, because that gets a higher one
each time its supervisor starts it. The log can, so a greeting says at which index the caller's
address was valid:

    index      ... 40 ... 57 ... 90
    node 2 at      old    new    new

A member that has committed entry 90 refuses a call from the old host, whose files end at 40. One
that was switched off at 40 may accept it, but does not stop the moved node on that account.
"""

from random import Random
from typing import Final, NamedTuple

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._consensus.log.opening import START_RANDOM_BITS
from pyraft_fast._consensus.transport.identity import (
    REFUSED_NODE,
    REFUSED_OLD,
    REFUSED_TWICE,
    Hello,
    Identity,
    Refusal,
)
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import Role

EPOCH_SECONDS: Final = 1_577_836_800  # 1 January 2020
START_MAX: Final = 2**39  # caps a clock that is far ahead; release 0.1 needs < 2**40
TERM_SKIP_MAX: Final = 255
GONE_SECONDS: Final = 1.0  # a process that is silent this long may have exited
WAY_OUT: Final = (
    "That happens when files are put back from an older copy, or a virtual machine is reset. "
    "If the other nodes still serve, move its files away and start it with -e to get their data"
)
CHOOSE_ONE: Final = (
    "Stop whichever is the copy. If the original is refused, start it with an empty folder, -e and "
    "-o. A new node needs an empty folder, and a second cluster needs `pyraft-fast restore`"
)


def number_of_start(now_ms: int, rng: Random) -> int:
    """Choose a start number from the time and a few random bits.

    The time makes it higher than earlier ones, even if the files have forgotten them. The random
    bits distinguish two copies that start together.
    """
    seconds = max(now_ms // 1000 - EPOCH_SECONDS, 0)
    return min(seconds << START_RANDOM_BITS | rng.getrandbits(START_RANDOM_BITS), START_MAX)


def term_skip(raft: Raft, start: int) -> int:
    """A random number of terms for the first election after a restart to leave out.

    A majority that was rolled back from term 8 to 7 would otherwise use term 8 again. A node that
    still has the first term 8 would then take the new entries for its own, instead of stopping.
    """
    is_restarted_member = raft.term > 1 and len(raft.membership.voters) > 1
    return 1 + start % TERM_SKIP_MAX if is_restarted_member else 0


def home_index(raft: Raft, addr: str) -> int:
    """The commit index, if the cluster has this node at `addr` and no change is open, or else 0."""
    member = raft.membership.get(raft.nid)
    is_home = member is not None and member.addr == addr
    return raft.log.commit if is_home and raft.log.config_index <= raft.log.commit else 0


def twice(nid: str, first: str, second: str) -> str:
    """The error message for a node that runs at two addresses."""
    return (
        f"node {nid} runs twice, on copies of the same files: at {first} and at {second}. "
        f"{CHOOSE_ONE}"
    )


class PeerHistory(NamedTuple):
    """A node's latest accepted start (0 if unknown), and the last index that it must have."""

    start: int = 0
    addr: str = ""
    held: int = 0


UNSEEN: Final = PeerHistory()


class RollbackDetector:
    """Remembers each incarnation that has called, and what it acknowledged to this node."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._seen: dict[int, PeerHistory] = {}

    def record_progress(self) -> None:
        """Record the followers' progress, which the core forgets when it stops leading."""
        raft = self._raft
        for peer in raft.progress.values():
            seen = self._seen.get(peer.incarnation, UNSEEN)
            held = min(peer.match, raft.log.commit)
            if held > seen.held:
                self._seen[peer.incarnation] = seen._replace(held=held)

    def judge(self, hello: Hello, linked: Identity | None, silence: float) -> Refusal | None:
        """Check a greeting against the caller's history, and record it if it passes.

        `linked` is the node that already has a link under this name, if any. It was last heard from
        `silence` seconds ago.
        """
        self.record_progress()
        caller, start_info = hello.caller, hello.start_info
        if not start_info.start:
            return None
        seen = self._seen.get(caller.incarnation, UNSEEN)
        refusal = None
        # A leader hears from every live member, so a silent link from the caller's own address was
        # left by an earlier process, whose end did not reach us.
        is_silent = self._raft.role is Role.LEADER and silence >= GONE_SECONDS
        if is_silent and linked is not None and linked.addr == caller.addr:
            linked = None
        if seen.start not in (0, start_info.start):
            if linked is not None and linked.incarnation == caller.incarnation:
                refusal = self._judge_double(
                    caller, start_info.before < seen.start, linked, silence
                )
            elif start_info.before < seen.start:
                advice = WAY_OUT if seen.addr == caller.addr else CHOOSE_ONE
                refusal = Refusal(
                    REFUSED_OLD,
                    f"the files of node {caller.nid} at {caller.addr} are older than its last "
                    f"start, which was at {seen.addr}. {advice}",
                )
        if refusal is None and start_info.last < seen.held:
            refusal = Refusal(
                REFUSED_OLD,
                f"the files of node {caller.nid} are older than the other nodes expect: it has "
                f"acknowledged entries up to {seen.held}, but its log ends at {start_info.last}. "
                f"{WAY_OUT}",
            )

        if refusal is None:
            refusal = self._judge_old_host(hello, seen)
        elif self._may_have_missed_move(hello, seen):
            refusal = Refusal(REFUSED_NODE, twice(caller.nid, seen.addr, caller.addr))

        if refusal is None:
            self._seen[caller.incarnation] = PeerHistory(start_info.start, caller.addr, seen.held)
            self._forget_strangers(caller.incarnation)
        elif refusal.code == REFUSED_OLD and self._raft.known.get(caller.nid) == caller.incarnation:
            self._raft.forgot(caller.nid)
        return refusal

    def _other_address(self, caller: Identity) -> str:
        """The caller's committed address, if it calls from a different one, or else ""."""
        member = self._raft.committed_membership.get(caller.nid)
        if member is None or member.incarnation != caller.incarnation:
            return ""
        return "" if member.addr == caller.addr else member.addr

    def _judge_old_host(self, hello: Hello, seen: PeerHistory) -> Refusal | None:
        """Refuse a caller whose files date from before the node's move."""
        caller, start_info = hello.caller, hello.start_info
        moved_to = self._other_address(caller)
        if not (moved_to and 0 < start_info.home_index < self._raft.log.commit):
            return None

        # A node may also move back before it has received the entry about its move. Its files
        # then know the start that we saw last. We may have missed that start while the leader
        # has seen it, so the refusal does not stop the caller.
        if seen.start and seen.start in (start_info.before, start_info.start):
            return None
        return Refusal(
            REFUSED_NODE,
            f"node {caller.nid} has moved to {moved_to}, and the files at {caller.addr} are from "
            f"before that. {CHOOSE_ONE}",
        )

    def _may_have_missed_move(self, hello: Hello, seen: PeerHistory) -> bool:
        """Whether the process that this node has accepted may be the caller's old host."""
        recorded, index = self._other_address(hello.caller), hello.start_info.home_index
        if not (index and recorded and recorded == seen.addr):
            return False

        # A majority of old hosts continues the old log, so an observer that follows them may be
        # ahead and still wrong. It leaves the decision to the voters.
        me = self._raft.membership.get(self._raft.nid)
        return index > self._raft.log.commit or me is None or not me.is_voter

    def _judge_double(
        self, caller: Identity, is_older: bool, linked: Identity, silence: float
    ) -> Refusal | None:
        """Decide between the caller and an already linked process, which may have died."""
        member = self._raft.membership.get(caller.nid)
        is_home = member is not None and caller.addr == member.addr
        if is_home and linked.addr != caller.addr:
            return None  # the copy connected first
        if is_older:
            # REFUSED_TWICE stops the caller, but a link from its own address may only be left over
            # from its earlier process.
            code = REFUSED_NODE if linked.addr == caller.addr else REFUSED_TWICE
            return Refusal(code, twice(caller.nid, linked.addr, caller.addr))
        if silence < GONE_SECONDS:
            reason = f"node {caller.nid} is still connected from {linked.addr}"
            return Refusal(REFUSED_NODE, f"{reason}; does it run twice?")
        return None

    def _forget_strangers(self, caller: int) -> None:
        """Forget nodes that are not members, but not at once: a new node knows no members yet."""
        if len(self._seen) > 2 * MEMBERS_MAX:
            stay = {caller, *self._raft.known.values()}
            self._seen = {nid: seen for nid, seen in self._seen.items() if nid in stay}
