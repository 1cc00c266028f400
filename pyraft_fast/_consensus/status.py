"""A member's figures for INFO, collected without I/O."""

import asyncio
from collections.abc import Callable

from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast._raft.fitness import UNREPORTED
from pyraft_fast._raft.progress import PROBE
from pyraft_fast._raft.transfer import is_fit


def status_of(
    driver: Driver, me: Identity, fsync: str, is_up: Callable[[str], bool]
) -> dict[str, object]:
    """Return the figures as one map. `is_up` tells whether the link to a peer is open.

    For each peer, `lag` counts entries and `contact_ms` is the time since its last frame (-1 for
    never). `inflight_bytes` are unacknowledged entries, and `queued_bytes` have not reached the
    kernel yet. The clocks are the cluster time, the steady clock at the same moment, and how far
    the wall clock is ahead of the cluster time.
    """
    raft = driver.raft
    membership = raft.membership
    return {
        "role": driver.role,
        "term": raft.term,
        "leader": raft.leader,
        "leader_addr": driver.address_of(raft.leader),
        "commit": raft.log.commit,
        "leader_applied": raft.fitness.get(raft.leader, UNREPORTED).applied,
        "last": raft.log.last,
        "stable": raft.log.stable,
        "first": raft.log.first,
        "published": driver.publisher.published,
        "vote_hold_ms": raft.lease.hold_ms(raft),
        "voters": [member.nid for member in membership.voters],
        "learners": [member.nid for member in membership.learners],
        "peers": _peers(driver, me, is_up),
        "fsync": fsync,
        **driver.snapshots.describe(),
        "is_writing": not driver.disk.is_idle(),
        "wal": driver.disk.stats()._asdict(),
        "cluster": me.cluster,
        "incarnation": me.incarnation,
        "clock_ms": driver.clock.now(),
        "steady_ms": driver.clock.steady_ms,  # of that very reading
        "clock_shift_ms": driver.clock.shift_ms,
        "clock_is_sure": driver.clock.is_sure,
    }


def _peers(driver: Driver, me: Identity, is_up: Callable[[str], bool]) -> list[dict[str, object]]:
    raft = driver.raft
    now = asyncio.get_running_loop().time()
    peers: list[dict[str, object]] = []
    for member in raft.membership.members:
        if member.nid == me.nid:
            continue

        caller = driver.callers.get(member.nid)
        peer: dict[str, object] = {
            "nid": member.nid,
            "addr": member.addr,
            "role": member.role,
            "up": is_up(member.nid),
            "contact_ms": -1 if caller is None else int((now - caller.heard_at) * 1000),
        }
        if member.nid in raft.peer_settings:
            peer["priority"] = raft.peer_settings[member.nid].priority
        if member.nid in raft.ready:
            peer["ready"] = raft.ready[member.nid] and is_up(member.nid)

        progress = raft.progress.get(member.nid)
        if progress is not None:
            peer["match"], peer["fit"] = progress.match, is_fit(raft, progress)
            if progress.match or progress.state != PROBE:  # else it has not answered this leader
                peer["lag"] = max(raft.log.last - progress.match, 0)
            if progress.answered_ms:
                peer["round_trip_ms"] = progress.round_trip_ms
            peer["state"] = progress.state
            peer["inflight_bytes"] = progress.inflight_bytes
            peer["queued_bytes"] = driver.queued_bytes(member.nid)
        peers.append(peer)
    return peers
