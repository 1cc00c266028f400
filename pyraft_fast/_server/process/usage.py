"""A node's figures for monitoring beyond INFO: its commands, disk and certificates.

The status page, the metrics and the probes (`_server.web`) run in another thread. They get these
figures through `EngineStatus.observe`, which calls `gather` in the serving thread.
"""

import os
import time
from collections.abc import Container, Iterable, Mapping
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import DOWN_MS
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.table import Table
from pyraft_fast._config.settings import NO_EVICTION, Settings
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._output.redaction import SECRET_NAME
from pyraft_fast._server.cluster.events import is_down
from pyraft_fast._server.host import Host
from pyraft_fast._server.process import node_status
from pyraft_fast._server.process.service import NodeService

logger = get_logger(__name__)

_FAILED: Final[set[str]] = set()  # the services whose failure we have warned of
REACHED_MS_MAX: Final = 5000  # since the last contact with a member


class ReportingService(Protocol):
    """A server or task that the program runs beside its node (not a `NodeService`)."""

    name: str

    def facts(self) -> Mapping[str, float]: ...


def _facts_of(service: ReportingService) -> dict[str, float]:
    """Return the numbers that one of the program's services reports, or {} if that fails.

    An error must not escape and stop the node. All nodes have the same data, so it could stop them
    all.
    """
    try:
        # Adding 0 rejects values that are not numbers.
        return {name: value + 0 for name, value in service.facts().items()}
    except Exception as error:
        if service.name not in _FAILED:
            _FAILED.add(service.name)
            logger.warning("service %s has no facts: %r", service.name, error)
        return {}


def gather(host: Host, settings: Settings, service: NodeService) -> dict[str, Any]:
    """Return the fields of INFO plus those for monitoring. Loop thread only."""
    found = node_status.gather(host, settings, service)
    # A passed probe may let a rolling restart stop the next node. So tell the other nodes first
    # whether this one is ready.
    service.readiness.report()

    replica, ports = service.replica, service.ports
    # Copy the workers first, because another thread of the program may add one.
    specs = [spec for worker in [*host.worker_map.values()] for spec in worker.table.own_specs()]
    if "voters" in service.status and not service.availability.is_current:
        found.update(_newest_members(service.status, settings))
    silent = [member["nid"] for member in found["members"] if is_down(member)]
    # A node that has just started cannot tell a dead member from one that has yet to connect.
    down, awaited = ([], silent) if found["uptime_seconds"] * 1000 < DOWN_MS else (silent, [])
    found.update(
        # These describe the credentials for links between nodes, and the certificate for clients.
        credentials=service.status.get("credentials", []) + (ports.info() if ports else []),
        evicts=settings.eviction != NO_EVICTION,
        # (keys, keys that expire) for database 0, and for all others that have data.
        databases={
            str(store.number): (len(store.data), len(store.deadlines))
            for store in host.store.databases.selectable()
            if store.data or not store.number
        },
        **replica.figures(),
        services={service.name: _facts_of(service) for service in settings.services},
        program_commands=[spec.name for spec in specs],
        commands_with_secrets=_with_secrets(specs, service.front.dispatch_table.executor.secrets),
        write_commands=_writes_among(found["command_stats"], host.worker_map[0].table),
        members_down=down,
        members_awaited=awaited,
        is_catching_up=_is_catching_up(service, found),
        cards=replica.cards.known(down),
        time=time.time(),
        **_disk(settings.folder),
        **_reached(found),
        **service.grouping.figures(),
    )
    return found


def _is_catching_up(service: NodeService, found: Mapping[str, Any]) -> bool:
    """Whether a node is on its way to the end of the log, and not merely without a cluster."""
    if service.availability.is_current:
        return False
    is_opening = "voters" not in service.status and (not service.status or found["cluster"])
    return bool(is_opening or found["loading"] or found["serving"])


def _newest_members(status: Mapping[str, Any], settings: Settings) -> dict[str, object]:
    """The members as consensus knows them. A replay passes through those of earlier times."""
    voters = status["voters"]
    members = [*status.get("peers", ())]
    if settings.nid in (*voters, *status["learners"]):
        role = "voter" if settings.nid in voters else "learner"
        members.append({"nid": settings.nid, "addr": settings.addr, "role": role})
    return {"voters": voters, "members": sorted(members, key=lambda member: member["nid"])}


def _writes_among(names: Iterable[str], table: Table) -> set[str]:
    return {name for name in [*names] if (spec := table.resolve(name)) and spec.write}


def _with_secrets(specs: list[CommandSpec], by_type: Container[str]) -> set[str]:
    """The commands that may be given a secret, by the type or the name of a parameter.

    Their errors may quote it, so monitoring must not show those. `by_type` names the commands
    whose parameters are secret by their type.
    """
    names = {
        spec.name for spec in specs if spec.name in by_type or SECRET_NAME.search(spec.docs.syntax)
    }
    # A machine's timers run its writes through an internal command, which gets their errors.
    machines = {name.partition(".")[0] for name in names}
    internal = (spec.name for spec in specs if spec.admission.is_internal)
    return names | {name for name in internal if name.partition(".")[0] in machines}


def _disk(folder: str) -> dict[str, int]:
    try:
        disk = os.statvfs(folder)
    except OSError:
        return {}
    unit = disk.f_frsize
    return {"disk_bytes": disk.f_blocks * unit, "disk_free_bytes": disk.f_bavail * unit}


def _reached(found: dict[str, Any]) -> dict[str, int]:
    """On a leader, count the voters with recent contact, and itself if it is a voter."""
    if found["role"] != "leader":
        return {}
    others = [
        member
        for member in found["members"]
        if member["nid"] != found["nid"] and member["role"] == "voter"
    ]

    # `contact_ms` is -1 for a member that we have never heard from.
    near = sum(0 <= other.get("contact_ms", -1) <= REACHED_MS_MAX for other in others)
    return {"voters_reached": near + (found["nid"] in found["voters"])}
