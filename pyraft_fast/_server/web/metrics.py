"""Every metric of a node: its name, its meaning and its source in `_server.process.usage`.

Tests check docs/monitoring.md, the dashboard and the alerts against this table.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from prometheus_client import Metric
from prometheus_client.exposition import choose_encoder

from pyraft_fast._output.statistics import (
    CommandCounts,
    Histogram,
    command_stats,
    machine_write_times,
    other_stats,
)
from pyraft_fast._server.web.processes import processes
from pyraft_fast._version import VERSION
from pyraft_fast.errors import RaftException

GAUGE = "gauge"
COUNTER = "counter"
HISTOGRAM = "histogram"
NS: Final = 1e9
# Upper bounds of the histogram buckets. They are powers of two, like those that nodes count in.
ENDS_NS: Final = [1 << power for power in range(16, 34)]  # 0.07 ms to 8.6 s
SYNC_POWERS: Final = range(6, 24)  # of microseconds: 0.06 ms to 8.4 s

NodeInfo = Mapping[str, Any]
Samples = Iterable[tuple[tuple[str, ...], float]]


class Measure(NamedTuple):
    """One metric. `read` gives its samples, each with the values of `labels`."""

    name: str
    kind: str
    help: str
    read: Callable[[NodeInfo], Any]
    labels: tuple[str, ...] = ()


def _read(name: str, scale: float = 1) -> Callable[[NodeInfo], Samples]:
    """Return a reader for one number, which the node may not have."""

    def read(info: NodeInfo) -> Samples:
        return [((), info[name] * scale)] if name in info else []

    return read


def _members(name: str, scale: float = 1) -> Callable[[NodeInfo], Samples]:
    """Return a reader for one number per other member, as far as this node knows it."""

    def read(info: NodeInfo) -> Samples:
        others = (member for member in info.get("members", ()) if member["nid"] != info["nid"])
        return [
            ((other["nid"],), other[name] * scale) for other in others if other.get(name, -1) >= 0
        ]

    return read


def _credentials(
    name: str, convert: Callable[[Any], float] = float
) -> Callable[[NodeInfo], Samples]:
    """Return a reader for one number per certificate or secret."""

    def read(info: NodeInfo) -> Samples:
        return [
            ((credential["name"],), convert(credential[name]))
            for credential in info["credentials"]
            if name in credential
        ]

    return read


def _groups(name: str) -> Callable[[NodeInfo], Samples]:
    """Return a reader for one number per group."""

    def read(info: NodeInfo) -> Samples:
        return [((str(group["group"]),), int(group[name])) for group in info.get("groups", ())]

    return read


def _timers(name: str) -> Callable[[NodeInfo], Samples]:
    """Return a reader for one number per field of timers."""
    return lambda info: [((timer["field"],), timer[name]) for timer in info["timers"]]


def _services(info: NodeInfo) -> Samples:
    services = info.get("services", {}).items()
    return [((service, name), value) for service, own in services for name, value in own.items()]


def _declared_codes(kind: type[RaftException]) -> set[str]:
    return {str(kind.code)}.union(*map(_declared_codes, kind.__subclasses__()))


def _errors(info: NodeInfo) -> Samples:
    """A script's error may begin with a stored value, so only a class's code becomes a label."""
    declared = _declared_codes(RaftException)
    found: dict[str, int] = {}
    for stats in (*dict(command_stats(info)).values(), *other_stats(info)):
        for code, count in stats.errors.copy().items():
            label = code if code in declared else "OTHER"
            found[label] = found.get(label, 0) + count
    return [((code,), count) for code, count in sorted(found.items())]


def _calls(info: NodeInfo) -> Samples:
    return [((name,), stats.calls) for name, stats in _called(info)]


def _called(info: NodeInfo) -> Iterator[tuple[str, CommandCounts]]:
    return ((name, stats) for name, stats in sorted(command_stats(info).items()) if stats.calls)


def _handler_seconds(info: NodeInfo) -> Samples:
    """Estimated from a sample of runs; see `_server.dispatch.command_stats`."""
    totals_ns = {name: times.sum_ns for name, times in machine_write_times(info).items()}
    for name, stats in sorted(command_stats(info).items()):
        if stats.times.count:
            totals_ns[name] = totals_ns.get(name, 0) + stats.times.sum_ns
    return [((name,), total_ns / NS) for name, total_ns in sorted(totals_ns.items())]


def _times(name: str) -> Callable[[NodeInfo], tuple[list[tuple[float, int]], float]]:
    """Return a reader for the buckets and the sum of a `_server.dispatch.command_stats.Times`."""

    def read(info: NodeInfo) -> tuple[list[tuple[float, int]], float]:
        times: Histogram = info[name]
        ends = times.ends()
        buckets = [
            (most / NS, max((total for end, total in ends if end <= most), default=0))
            for most in ENDS_NS
        ]
        return [*buckets, (float("inf"), ends[-1][1] if ends else 0)], times.sum_ns / NS

    return read


def _syncs(info: NodeInfo) -> tuple[list[tuple[float, int]], float]:
    counts = info["syncs"]
    wal = info["wal"]
    buckets = [((1 << power) / 1e6, sum(counts[: power + 1])) for power in SYNC_POWERS]
    total = sum(counts)
    return [*buckets, (float("inf"), total)], wal.get("fsync_us_mean", 0) * total / 1e6


MEASURES: Final = (
    Measure(
        "pyraft_info", GAUGE, "Always 1; the labels say which node this is.",
        lambda info: [((info["nid"], info["addr"], VERSION), 1)], ("node", "address", "version"),
    ),
    Measure(
        "pyraft_facts_age_seconds", GAUGE,
        "How old these figures are. It grows while a handler keeps the node busy.", _read("age"),
    ),
    Measure(
        "pyraft_start_time_seconds", GAUGE, "When the node started, in Unix time.",
        _read("start_seconds"),
    ),
    # The cluster
    Measure(
        "pyraft_ready", GAUGE, "1 if the node is ready to answer clients.",
        lambda info: [((), int(not info["unready"]))],
    ),
    Measure(
        "pyraft_replaying", GAUGE, "1 while the node loads a snapshot or catches up with the log.",
        _read("replaying"),
    ),
    Measure(
        "pyraft_replay_remaining_entries", GAUGE, "Entries that it still has to apply to catch up.",
        _read("replay_remaining"),
    ),
    Measure(
        "pyraft_leader", GAUGE, "1 if this node is the leader.",
        lambda info: [((), int(info["role"] == "leader"))],
    ),
    Measure(
        "pyraft_leader_known", GAUGE,
        "1 if this node reaches a leader, which needs a majority of voters.",
        lambda info: [((), int(info["serving"]))],
    ),
    Measure("pyraft_term", GAUGE, "The current Raft term.", _read("term")),
    Measure(
        "pyraft_voters", GAUGE, "Members that vote.", lambda info: [((), len(info["voters"]))]
    ),
    Measure(
        "pyraft_voters_reached", GAUGE,
        "On the leader: voters heard from in the last 5 seconds, itself included.",
        _read("voters_reached"),
    ),
    Measure(
        "pyraft_member_lag_entries", GAUGE,
        "On the leader: entries of the log that a member does not have yet.", _members("lag"),
        ("member",),
    ),
    Measure(
        "pyraft_member_silence_seconds", GAUGE, "Time since a member was last heard from.",
        _members("contact_ms", 0.001), ("member",),
    ),
    Measure(
        "pyraft_commit_index", GAUGE, "The last entry that this node knows to be committed.",
        _read("commit_index"),
    ),
    Measure(
        "pyraft_applied_index", GAUGE, "The last entry applied on this node.", _read("index")
    ),
    Measure(
        "pyraft_clock_offset_seconds", GAUGE,
        "How far this host's clock is ahead of the cluster's.", _read("clock_off_ms", 0.001),
    ),
    Measure(
        "pyraft_differing_nodes", GAUGE, "Nodes whose data differ from the majority's.",
        lambda info: [((), len(info["digests_differing"]))],
    ),
    Measure(
        "pyraft_repairs_uncleared", GAUGE,
        "Repairs of differing data since the last RAFT.REPAIR CLEAR.", _read("repairs_uncleared"),
    ),
    Measure(
        "pyraft_commands_isolated", GAUGE, "Writes and timers that have lately crashed or hung.",
        lambda info: [((), len(info["commands_isolated"]))],
    ),
    Measure(
        "pyraft_commands_suspended", GAUGE, "Handlers and scripts that a repair has suspended.",
        lambda info: [((), len(info["commands_suspended"]))],
    ),
    Measure(
        "pyraft_timers_waiting", GAUGE, "Timers in a field of a machine.", _timers("waiting"),
        ("field",),
    ),
    Measure(
        "pyraft_timers_failing", GAUGE, "Timers whose last attempt failed.", _timers("failing"),
        ("field",),
    ),
    Measure(
        "pyraft_timers_held", GAUGE, "Timers that are held until RAFT.TIMER RELEASE.",
        _timers("held"), ("field",),
    ),
    # Clients and commands
    Measure("pyraft_clients", GAUGE, "Connected clients.", _read("connected_clients")),
    Measure("pyraft_clients_max", GAUGE, "The limit on connected clients.", _read("clients_max")),
    Measure(
        "pyraft_clients_waiting", GAUGE, "Clients blocked in a command such as BLPOP.",
        _read("waiting_clients"),
    ),
    Measure(
        "pyraft_connections_total", COUNTER, "Connections received.",
        _read("connections_total"),
    ),
    Measure(
        "pyraft_connections_rejected_total", COUNTER, "Connections refused at the limit.",
        _read("connections_rejected"),
    ),
    Measure(
        "pyraft_received_bytes_total", COUNTER, "Bytes received from clients.", _read("input_bytes")
    ),
    Measure("pyraft_sent_bytes_total", COUNTER, "Bytes sent to clients.", _read("output_bytes")),
    Measure(
        "pyraft_commands_total", COUNTER, "Commands sent to this node.", _calls, ("command",)
    ),
    Measure(
        "pyraft_errors_total", COUNTER,
        "Commands that were answered with an error. A script's own codes count as OTHER.", _errors,
        ("code",),
    ),
    Measure(
        "pyraft_handler_seconds_total", COUNTER,
        "Time that this node spent in handlers (sampled). It runs the writes of all nodes.",
        _handler_seconds, ("command",),
    ),
    Measure(
        "pyraft_reads_total", COUNTER, "Reads, by consistency level.",
        lambda info: [
            ((name.removeprefix("reads_"),), count)
            for name, count in info.items() if name.startswith("reads_")
        ],
        ("level",),
    ),
    Measure(
        "pyraft_applied_writes_total", COUNTER, "Writes applied here, from clients of all nodes.",
        _read("written_total"),
    ),
    Measure(
        "pyraft_write_seconds", HISTOGRAM,
        "Time from sending a batch of writes to its answer (every 8th batch).", _times("commits"),
    ),
    Measure(
        "pyraft_read_seconds", HISTOGRAM,
        "Time that linearizable reads wait before they run (every 8th round).",
        _times("rounds"),
    ),
    # Certificates and the cluster secret
    Measure(
        "pyraft_certificate_expiry_time_seconds", GAUGE,
        "When the certificate in use, or one of its issuers, expires, in Unix time.",
        _credentials("expires"), ("credential",),
    ),
    Measure(
        "pyraft_credential_changes_total", COUNTER,
        "Times that a new certificate, password or secret was loaded.", _credentials("changes"),
        ("credential",),
    ),
    Measure(
        "pyraft_credential_reload_failed", GAUGE,
        "1 while its files are missing or refused, so that the old one stays in use.",
        _credentials("problem", bool), ("credential",),
    ),
    # The machine
    Measure(
        "pyraft_log_sync_seconds", HISTOGRAM, "Time to write and sync the log.", _syncs
    ),
    Measure(
        "pyraft_disk_bytes", GAUGE, "Size of the disk with the node's folder.", _read("disk_bytes")
    ),
    Measure("pyraft_disk_free_bytes", GAUGE, "Free space on that disk.", _read("disk_free_bytes")),
    Measure(
        "pyraft_snapshot_index", GAUGE, "The last entry in the newest snapshot.",
        _read("snapshot_index"),
    ),
    Measure(
        "pyraft_snapshot_bytes", GAUGE, "Size of the newest snapshot.", _read("snapshot_bytes")
    ),
    Measure(
        "pyraft_snapshot_failures_total", COUNTER, "Snapshots that could not be written.",
        _read("snapshot_failures"),
    ),
    Measure(
        "pyraft_keys", GAUGE, "Keys in a database.",
        lambda info: [((number,), keys) for number, (keys, _) in info["databases"].items()],
        ("database",),
    ),
    Measure(
        "pyraft_cpu_seconds_total", COUNTER, "Processor time of the node's two processes.",
        lambda info: [((name,), used.cpu_seconds) for name, used in processes(info).items()],
        ("process",),
    ),
    Measure(
        "pyraft_memory_bytes", GAUGE, "Memory of the node's two processes.",
        lambda info: [((name,), used.memory_bytes) for name, used in processes(info).items()],
        ("process",),
    ),
    Measure(
        "pyraft_memory_used_bytes", GAUGE, "Memory counted for `maxmemory`.", _read("used_memory")
    ),
    Measure("pyraft_memory_limit_bytes", GAUGE, "`maxmemory`, or 0 for none.", _read("maxmemory")),
    Measure(
        "pyraft_memory_evicts", GAUGE,
        "1 if `maxmemory-policy` evicts keys, 0 for `noeviction`.",
        _read("evicts"),
    ),
    Measure(
        "pyraft_evicted_keys_total", COUNTER, "Keys evicted to free memory.",
        _read("evicted_keys"),
    ),
    Measure(
        "pyraft_consensus_restarts_total", COUNTER,
        "Restarts of the consensus process.", _read("consensus_restarts"),
    ),
    Measure(
        "pyraft_handlers_failed_total", COUNTER,
        "Exceptions from handlers and machines, other than those of the program's own classes.",
        _read("handlers_failed"),
    ),
    Measure("pyraft_group_slots", GAUGE, "Slots of each group.", _groups("slots"), ("group",)),
    Measure(
        "pyraft_group_up", GAUGE, "1 if a group has a leader and this node can reach it.",
        _groups("up"), ("group",),
    ),
    Measure(
        "pyraft_slot_moves", GAUGE, "Unfinished moves from and to this node's group.",
        _read("slot_moves"),
    ),
    Measure(
        "pyraft_relay_dropped_total", COUNTER,
        "Published messages that could not be passed to another group.", _read("relay_dropped"),
    ),
    Measure(
        "pyraft_service", GAUGE,
        "Numbers that services report, such as the `sessions` and `znodes` of `zookeeper`.",
        _services, ("service", "name"),
    ),
)  # fmt: skip


def _metric(measure: Measure, info: NodeInfo) -> Metric:
    name = measure.name
    kind = measure.kind
    metric = Metric(name.removesuffix("_total"), measure.help, kind)
    if kind == HISTOGRAM:
        buckets, total = measure.read(info)
        for end, count in buckets:
            metric.add_sample(f"{name}_bucket", {"le": "+Inf" if end > 1e9 else repr(end)}, count)
        metric.add_sample(f"{name}_count", {}, buckets[-1][1])
        metric.add_sample(f"{name}_sum", {}, total)
        return metric
    for values, number in measure.read(info):
        # A program's names and error codes may hold bytes that are not UTF-8.
        texts = (str(value).encode("utf-8", "backslashreplace").decode() for value in values)
        metric.add_sample(name, dict(zip(measure.labels, texts, strict=True)), number)
    return metric


class _Once:
    """A collector for prometheus_client over one set of figures."""

    def __init__(self, info: NodeInfo) -> None:
        self._info = info

    def collect(self) -> Iterator[Metric]:
        """Yield every metric that has samples."""
        for measure in MEASURES:
            metric = _metric(measure, self._info)
            if metric.samples:
                yield metric
            time.sleep(0)  # let the serving thread run


def expose(info: NodeInfo, accept: str) -> tuple[bytes, str]:
    """Return the metrics in the format that the `Accept` header asks for, and its content type."""
    encode, content_type = choose_encoder(accept)
    return encode(_Once(info)), content_type
