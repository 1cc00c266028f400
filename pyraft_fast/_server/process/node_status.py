"""Gathers the fields for INFO and related commands from what the serving loop already knows.

Nothing here waits. Fields about consensus come from its last status, which we request every second.
`_commands.admin.info` documents the keys.

The node's own `state` is its role as pyraft spells it: "l" for leader, "f" for follower, and "c"
(candidate) for anything else. A member's `state` says how the leader is replicating to it.
"""

import os
from typing import Any, Final

from pyraft_fast._base.limits import CLIENTS_MAX
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.cluster.roles import LETTERS, REMOVED
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import MemberInfo
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._version import VERSION

# Fields about the link and the replication to a peer, in the status of consensus. Every node has
# `up` and `contact_ms`, but only a leader has the rest.
PROGRESS: Final = ("match", "lag", "contact_ms", "state", "inflight_bytes", "queued_bytes", "up")


def known_members(service: NodeService) -> list[MemberInfo]:
    """List the members. A removed node leaves itself out, although its own log still lists it."""
    is_out = service.replica.role.role == REMOVED
    nid = service.settings.nid
    return [m for m in service.applier.members.members if not (is_out and m.nid == nid)]


def members_of(service: NodeService) -> list[dict[str, object]]:
    """List the members, with their progress, readiness, priority and latency where known."""
    peers = {peer.get("nid"): peer for peer in service.status.get("peers", [])}
    listed = []
    for member in known_members(service):
        shown: dict[str, Any] = {"nid": member.nid, "addr": member.addr, "role": member.role}
        progress = peers.get(member.nid, {})
        for name in (*PROGRESS, "ready", "priority", "round_trip_ms"):
            if name in progress:
                shown[name] = progress[name]
        listed.append(shown)
    return listed


def _links(settings: Settings) -> str:
    """Describe how nodes authenticate each other."""
    shown = ["secret"] if settings.has_secret else []
    return ",".join([*shown, "tls"] if settings.has_tls else shown) or "open"


def _role(service: NodeService) -> RoleStatus:
    """Return the role to report. With a stuck consensus process, we claim to know no leader.

    Its last report may say that we lead, although the others have long since elected another node.
    """
    role = service.replica.role
    if service.readiness.is_consensus_stuck:
        return RoleStatus(role.role.replace("leader", "follower"), role.term, "", "", False)
    return role


def _leaderless_seconds(service: NodeService) -> int:
    """Return the time since this node last knew a leader, or -1 if it never has."""
    known_at = service.leader_known_at
    return -1 if known_at is None else int(service.system.monotonic() - known_at)


def _displayed_role(role: str, nid: str, members: list[MemberInfo]) -> str:
    """Return the role to display: a learner that is never promoted is an observer."""
    if role == "learner" and any(m.nid == nid and m.role == "observer" for m in members):
        return "observer"
    return role


def _statistics(service: NodeService) -> dict[str, object]:
    """Return statistics of clients, commands and timers."""
    stats = service.front.stats
    return {
        "waiting_clients": service.waits.count_parked(),
        "connections_total": stats.connections,
        "connections_rejected": stats.rejected,
        "commands_total": stats.commands,
        "commands_per_second": stats.per_second,
        "input_bytes": stats.bytes_in,
        "output_bytes": stats.bytes_out,
        "connected_clients": len(service.front.clients),
        "clients_max": service.front.clients_max,
        "evicted_clients": stats.evicted,
        "timers": service.timers.counts,
        "tracking_total_keys": service.host.store.changes.tracking.count_keys(),
        "tracking_clients": len(service.host.store.changes.tracking.clients),
    }


def _files_refused(service: NodeService) -> list[str]:
    names = [one["name"] for one in service.status.get("credentials", []) if one["problem"]]
    return names + (service.ports.refused() if service.ports else [])


def _writes_refused(service: NodeService) -> str:
    """Return why this node refuses writes although it may serve reads, or "" if it does not."""
    gate = service.front.gate
    if service.status.get("is_disk_full"):
        return "its disk is full; make room"

    # While the leader evicts keys, writes only wait. They count as refused once one has waited
    # in vain.
    if gate.is_full and (gate.is_eviction_late or not gate.is_making_room):
        whose = "its" if service.replica.memory.is_full else "the leader's"
        return f"{whose} memory has reached maxmemory; delete keys, or raise that limit"
    if gate.paused_until > gate.clock():
        return "clients are paused; CLIENT UNPAUSE ends that"
    return ""


def _transfers(status: dict[str, Any]) -> str:
    """Describe the snapshots that are on their way to or from this node."""
    return "; ".join(filter(None, [*status.get("sending", []), status.get("receiving")]))


def gather_cluster(service: NodeService | None) -> dict[str, Any]:
    """Return the fields about the leader and the members.

    Any thread may call this, since it only reads values that the loop replaces as a whole. The
    fields may then be from slightly different moments.
    """
    if service is None:
        return {"process_id": os.getpid(), "state": "c"}
    role = _role(service)
    return {
        "process_id": os.getpid(),
        "state": LETTERS.get(role.role, "c"),
        "term": role.term,
        "index": service.applier.index,
        "snapshot_index": service.saving.index,
        "leader_nid": role.leader_nid,
        "leader_addr": role.leader_addr,
        "members": members_of(service),
    }


def gather(host: Host, settings: Settings, service: NodeService | None) -> dict[str, Any]:
    """Return all fields by name, or without a service only those known before the start."""
    found: dict[str, Any] = {
        "version": VERSION,
        "nid": settings.nid,
        "addr": settings.addr,
        "clients_max": CLIENTS_MAX,
        "config_file": settings.config_file,
        "fsync": settings.fsync,
        "reads": settings.reads,
        "password": settings.password is not None,
        "tls_port": settings.tls_port or 0,
        "links": _links(settings),
        "role": "joining",
        **gather_cluster(service),
    }
    if service is None:
        return found

    replica, consensus = service.replica, service.link.process
    role, status = _role(service), service.status
    wal, members = dict(status.get("wal", {})), known_members(service)
    found.update(replica.info())
    found.update(
        # Redis' run id has 40 hex digits. Ours changes with the process id or the incarnation, so
        # it survives a restart with the same files and pid, as in a container.
        run_id=f"{service.applier.incarnation:020x}{os.getpid():020x}"[-40:],
        # Consensus reports the id at its start, in the log and in its status. Each source is 0
        # until we have had the id from it.
        cluster=service.link.cluster or service.applier.members.cluster or status.get("cluster", 0),
        start_seconds=service.born_seconds,
        uptime_seconds=int(service.system.monotonic() - service.born),
        leader_busy_with=service.supervisor.suspects.slow_call_on(role.leader_nid),
        # The replay after a start or a snapshot counts as loading, but a later lag does not.
        loading=service.front.gate.loading
        or (service.readiness.is_replaying and not service.availability.is_current),
        transfers=_transfers(status),
        **status.get("history", {}),
        role=_displayed_role(role.role, settings.nid, members),
        # We may have applied entries that were committed after the last status.
        commit_index=max(service.applier.index, int(status.get("commit", 0) or 0)),
        last_index=int(status.get("last", 0) or 0),
        serving=role.serving,
        leaderless_seconds=_leaderless_seconds(service),
        is_disk_full=bool(status.get("is_disk_full")),
        writes_refused=_writes_refused(service),
        voters=[member.nid for member in members if member.role == "voter"],
        learners=[member.nid for member in members if member.role != "voter"],
        observers=[member.nid for member in members if member.role == "observer"],
        syncs=wal.pop("syncs", []),
        wal=wal,
        links_unproven=status.get("links_unproven", []),  # nodes let in unauthenticated
        other_clusters=", ".join(status.get("other_clusters", [])),
        ids_claimed="; ".join(status.get("ids_claimed", [])),  # ids that two nodes use
        files_refused=", ".join(_files_refused(service)),
        consensus_pid=consensus.pid if consensus is not None else 0,
        consensus_restarts=service.link.restarts.total,
        **service.readiness.info(),
        drill=int(service.settings.drill),
        machines_stranded=", ".join(service.grouping.stranded_machines()),
        groups_missing=",".join(map(str, service.grouping.missing_groups())),
        **_statistics(service),
    )
    return found
