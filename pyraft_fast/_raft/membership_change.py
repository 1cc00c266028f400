"""Membership changes, which the leader proposes one at a time.

A change takes effect on a node as soon as it is appended there. The next change must wait until it
is committed. The first change of a term must also wait until an entry of that term is committed
(the 2015 correction to thesis section 4.1). Without that rule, two leaders could each change the
same membership by one voter, and end up two apart. Here the voters are 1 to 4, and 5 is a learner:

    term   leader   elected by   what it does                   voters in its log
    1      1                     promotes 5, and tells only 5   1 2 3 4 5
    2      2        2 3 4        removes 1, and tells only 3      2 3 4
    3      1        1 4 5        overwrites the log of term 2   1 2 3 4 5

Nodes 2 and 3 are two of three, so they commit the removal. Nodes 1, 4 and 5 are three of five, and
none of them has heard of it, so a committed entry is lost. With the rule, node 2 must first commit
its no-op on three of the old four. Node 4 then has an entry of term 2, and refuses to vote for 1.

New nodes start as learners, and are promoted once a catch-up round takes less than an election
timeout (4.2.1). A leader that removes itself keeps leading until the change is committed, and then
steps down (4.2.2). A removed node is notified when its removal is committed.
"""

from pyraft_fast._native._entry import KIND_CONFIG
from pyraft_fast._native._wire import Entry
from pyraft_fast._raft import removal, replication, transfer
from pyraft_fast._raft.membership import LEARNER, OBSERVER, VOTER, Member, Membership
from pyraft_fast._raft.progress import REPLICATE, Progress
from pyraft_fast._raft.state import RaftState
from pyraft_fast.errors import MembershipError, TryAgain


def propose(raft: RaftState, op: str, nid: str, addr: str, incarnation: int) -> int:
    """Implement `Raft.propose_change`."""
    if not raft.is_leader:
        raise TryAgain("this node is not the leader; nothing was changed")
    if raft.transferee:
        raise TryAgain("the leadership is being transferred; nothing was changed")

    old = raft.log.membership
    new = _changed(old, op, nid, addr, incarnation)
    if new == old:
        return raft.log.config_index

    # These two checks keep all memberships that are in use within one voter of each other.
    if raft.log.commit < raft.term_start:
        raise TryAgain("the leader has not committed anything in its term yet")
    if raft.log.config_index > raft.log.commit:
        raise TryAgain("another membership change is under way; nothing was changed")

    # A change is in force at once. If its majority does not answer, nothing can be committed any
    # more, not even a change that would undo it.
    if new.voters != old.voters:
        _check_majority_stays(raft, op, nid, old, new)
    return _append(raft, new)


def _changed(old: Membership, op: str, nid: str, addr: str, incarnation: int) -> Membership:
    member = old.get(nid)
    if op == "add":
        return _added(old, member, nid, addr, incarnation)
    if op == "rejoin":
        return _rejoined(old, member, nid, addr, incarnation)
    if op == "observe":
        return _observed(old, member, nid, addr, incarnation)

    if member is None:
        raise MembershipError(f"no member is called {nid}")
    if incarnation not in (0, member.incarnation):
        raise MembershipError(f"member {nid} is not the node that the request names")

    if op == "remove":
        return old.with_removed(nid)
    if op == "promote":
        return old.with_role(nid, VOTER)
    if op == "demote":
        return old.with_role(nid, OBSERVER)
    if op == "address":
        return old.with_address(nid, addr)
    raise MembershipError(f"unknown membership change {op!r}")


def _added(
    old: Membership, member: Member | None, nid: str, addr: str, incarnation: int
) -> Membership:
    if member is None or member.incarnation != incarnation:
        return old.with_added(nid, addr, incarnation)
    return old.with_address(nid, addr)


def _rejoined(
    old: Membership, member: Member | None, nid: str, addr: str, incarnation: int
) -> Membership:
    if member is None:
        return old.with_added(nid, addr, incarnation)
    if member.incarnation == incarnation:
        return old.with_address(nid, addr)
    return old.with_rejoined(nid, addr, incarnation)


def _observed(
    old: Membership, member: Member | None, nid: str, addr: str, incarnation: int
) -> Membership:
    """Make the node an observer, whatever it was before."""
    if member is None:
        return old.with_added(nid, addr, incarnation, OBSERVER)
    if member.incarnation != incarnation:
        return old.with_rejoined(nid, addr, incarnation, OBSERVER)
    return old.with_role(nid, OBSERVER).with_address(nid, addr)


def _check_majority_stays(
    raft: RaftState, op: str, nid: str, old: Membership, new: Membership
) -> None:
    """Refuse a change that would leave the cluster without a reachable majority."""
    if op == "promote":
        peer = raft.progress[nid]
        if peer.state != REPLICATE or peer.next <= raft.log.commit:  # some may be on their way
            raise TryAgain(f"node {nid} has not caught up yet; nothing was changed")

    answering = {member.nid for member in new.voters if _is_alive(raft, member)}
    alive, stuck = len(answering), answering & raft.disks.stuck
    if alive <= len(new.voters) // 2:
        # A node that returns without its files should retry until the others are back, too.
        kind = TryAgain if op in ("rejoin", "observe") else MembershipError
        raise kind(
            f"after this change only {alive} of {len(new.voters)} voters would answer; "
            "bring back or remove a dead one first"
        )

    # A peer counts as alive for a while after an election or a broken link, without any proof.
    peers = [raft.progress[member.nid] for member in new.voters if member.nid in raft.progress]
    unsure = [peer.nid for peer in peers if transfer.is_alive(raft, peer) and not peer.is_answering]
    if alive - len(unsure) <= len(new.voters) // 2:
        raise TryAgain(f"node {unsure[0]} has not answered yet; nothing was changed")

    # A new leader has not watched the disks yet, but sees who lacks the first entry of its term.
    on_disk = {raft.nid: raft.log.stable} | {peer.nid: peer.match for peer in peers}
    stuck |= {nid for nid in answering if on_disk[nid] < raft.term_start}
    if len(answering.difference(stuck, unsure)) <= len(new.voters) // 2:
        raise TryAgain(
            f"after this change, writes would wait for node {min(stuck)}, whose log lags behind; "
            "nothing was changed"
        )


def _is_alive(raft: RaftState, member: Member) -> bool:
    if member.nid == raft.nid:
        return True
    peer = raft.progress.get(member.nid)
    return peer is not None and transfer.is_alive(raft, peer)


def _append(raft: RaftState, membership: Membership) -> int:
    index = raft.log.last + 1
    payload = membership.encode()
    raft.log.append(Entry.make(KIND_CONFIG, index, raft.term, raft.clock_ms, payload))
    raft.adopt_membership()
    return index


# Promotion


def tick(raft: RaftState) -> None:
    """Promote a learner that has caught up, unless a change is in progress. Once per heartbeat."""
    if raft.transferee:
        return
    log = raft.log
    for member in log.membership.learners:
        if member.role == LEARNER and member.nid != raft.nid:
            peer = raft.progress[member.nid]
            is_idle = log.config_index <= log.commit and log.commit >= raft.term_start
            if _has_caught_up(raft, peer) and is_idle and transfer.is_alive(raft, peer):
                _append(raft, log.membership.with_role(member.nid, VOTER))
                return


def _has_caught_up(raft: RaftState, peer: Progress) -> bool:
    """Whether the learner has just finished a catch-up round within an election timeout.

    Only a reply received after the round began can finish it, so a dead learner is never promoted.
    """
    if peer.state != REPLICATE or peer.match < peer.round_end:
        return False
    if peer.contact_tick <= peer.round_tick:
        return False

    # This round is over. If it was too slow, the next one covers what was appended meanwhile.
    took = raft.ticks - peer.round_tick
    peer.round_end = raft.log.last
    peer.round_tick = raft.ticks
    return took <= raft.config.election_ticks_max and peer.match >= raft.term_start


# After the commit


def on_committed(raft: RaftState) -> None:
    """A membership was committed: notify the nodes it removes, which may include this one."""
    if raft.is_leader and raft.log.config_index <= raft.log.commit:
        _notify_removed(raft, raft.log.membership)
        raft.update_peers()
        if not raft.is_voter:
            _hand_over(raft)
    removal.notice_own_removal(raft)


def _notify_removed(raft: RaftState, membership: Membership) -> None:
    """Best effort: a node that misses the notice gets it when it asks for votes."""
    index = len(raft.log.configs) - 2
    if index < 0:
        return
    for member in raft.log.configs[index][1].members:
        if member.incarnation in membership.removed and member.nid != raft.nid:
            peer = raft.progress.get(member.nid)
            if peer is not None and peer.incarnation == member.incarnation:
                replication.part_from(raft, peer)
            removal.notify_removed(raft, member.nid, member.incarnation)


def _hand_over(raft: RaftState) -> None:
    """Step down, and ask the best successor to campaign without waiting for a timeout.

    The successor is not sent the commit index, because it would ignore this node if it knew that
    the removal was committed.
    """
    successor = transfer.best_successor(raft, can_catch_up=False)
    for peer in raft.progress.values():
        if peer is successor:
            transfer.send_timeout_now(raft, peer)
        else:
            replication.send_heartbeat(raft, peer, False)
    raft.become_follower(raft.term, "")
