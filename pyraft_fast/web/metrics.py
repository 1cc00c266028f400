"""Every metric of a node: its name, its meaning and its source in `serving.process.observing`.

Tests check docs/metrics.md, the dashboard and the alerts against this table.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from prometheus_client import CollectorRegistry, Metric
from prometheus_client.exposition import choose_encoder

from pyraft_fast.version import VERSION

GAUGE, COUNTER, HISTOGRAM = "gauge", "counter", "histogram"
NS: Final = 1e9
# Upper bounds of the histogram buckets. They are powers of two, like those that nodes count in.
ENDS_NS: Final = [1 << power for power in range(16, 34)]  # 0.07 ms to 8.6 s
SYNC_POWERS: Final = range(6, 24)  # of microseconds: 0.06 ms to 8.4 s

Facts = Mapping[str, Any]
Samples = Iterable[tuple[tuple[str, ...], float]]


class Measure(NamedTuple):
    """One metric. `read` gives its samples, each with the values of `labels`."""

    name: str
    kind: str
    help: str
    read: Callable[[Facts], Any]
    labels: tuple[str, ...] = ()


def _fact(name: str, scale: float = 1) -> Callable[[Facts], Samples]:
    """Return a reader for one number, which the node may not have."""

    def read(facts: Facts) -> Samples:
        return [((), facts[name] * scale)] if name in facts else []

    return read


def _members(name: str, scale: float = 1) -> Callable[[Facts], Samples]:
    """Return a reader for one number per other member, as far as this node knows it."""

    def read(facts: Facts) -> Samples:
        others = (one for one in facts.get("members", ()) if one["nid"] != facts["nid"])
        return [((one["nid"],), one[name] * scale) for one in others if one.get(name, -1) >= 0]

    return read


def _credentials(name: str, convert: Callable[[Any], float] = float) -> Callable[[Facts], Samples]:
    """Return a reader for one number per certificate or secret."""

    def read(facts: Facts) -> Samples:
        return [((one["name"],), convert(one[name])) for one in facts["credentials"] if name in one]

    return read


def _groups(name: str) -> Callable[[Facts], Samples]:
    """Return a reader for one number per group."""

    def read(facts: Facts) -> Samples:
        return [((str(one["group"]),), int(one[name])) for one in facts.get("groups", ())]

    return read


def _services(facts: Facts) -> Samples:
    services = facts.get("services", {}).items()
    return [((service, name), value) for service, own in services for name, value in own.items()]


def _errors(facts: Facts) -> Samples:
    found: dict[str, int] = {}
    for tally in (*dict(facts["tallies"]).values(), *facts["other_tallies"]):
        for code, count in tally.errors.copy().items():
            found[code] = found.get(code, 0) + count
    return [((code,), count) for code, count in sorted(found.items())]


def _calls(facts: Facts) -> Samples:
    return [((name,), tally.calls) for name, tally in _called(facts)]


def _called(facts: Facts) -> Iterator[tuple[str, Any]]:
    return ((name, tally) for name, tally in sorted(facts["tallies"].items()) if tally.calls)


def _handler_seconds(facts: Facts) -> Samples:
    """Estimated from a sample of runs; see `serving.replica.timing`."""
    for name, tally in sorted(facts["tallies"].items()):
        if tally.times.count:
            yield (name,), tally.times.sum_ns / NS


def _times(name: str) -> Callable[[Facts], tuple[list[tuple[float, int]], float]]:
    """Return a reader for the buckets and the sum of a `serving.replica.timing.Times`."""

    def read(facts: Facts) -> tuple[list[tuple[float, int]], float]:
        ends = facts[name].ends()
        buckets = [
            (most / NS, max((total for end, total in ends if end <= most), default=0))
            for most in ENDS_NS
        ]
        return [*buckets, (float("inf"), ends[-1][1] if ends else 0)], facts[name].sum_ns / NS

    return read


def _syncs(facts: Facts) -> tuple[list[tuple[float, int]], float]:
    counts, wal = facts["syncs"], facts["wal"]
    buckets = [((1 << power) / 1e6, sum(counts[: power + 1])) for power in SYNC_POWERS]
    total = sum(counts)
    return [*buckets, (float("inf"), total)], wal.get("fsync_us_mean", 0) * total / 1e6


MEASURES: Final = (
    Measure(
        "pyraft_info", GAUGE, "Always 1; the labels say which node this is.",
        lambda facts: [((facts["nid"], facts["addr"], VERSION), 1)], ("node", "address", "version"),
    ),
    Measure(
        "pyraft_facts_age_seconds", GAUGE,
        "How old these figures are. It grows while a handler keeps the node busy.", _fact("age"),
    ),
    Measure(
        "pyraft_start_time_seconds", GAUGE, "When the node started, in Unix time.",
        lambda facts: [((), facts["time"] - facts["uptime_seconds"])],
    ),
    # The cluster
    Measure(
        "pyraft_ready", GAUGE, "1 if the node is ready, as /readyz reports.",
        lambda facts: [((), int(not facts["unready"]))],
    ),
    Measure(
        "pyraft_replaying", GAUGE, "1 while the node loads a snapshot or catches up with the log.",
        _fact("replaying"),
    ),
    Measure(
        "pyraft_replay_remaining_entries", GAUGE, "Entries that it still has to apply to catch up.",
        _fact("replay_remaining"),
    ),
    Measure(
        "pyraft_leader", GAUGE, "1 if this node is the leader.",
        lambda facts: [((), int(facts["role"] == "leader"))],
    ),
    Measure(
        "pyraft_leader_known", GAUGE,
        "1 if this node reaches a leader, which needs a majority of voters.",
        lambda facts: [((), int(facts["serving"]))],
    ),
    Measure("pyraft_term", GAUGE, "The current Raft term.", _fact("term")),
    Measure(
        "pyraft_voters", GAUGE, "Members that vote.", lambda facts: [((), len(facts["voters"]))]
    ),
    Measure(
        "pyraft_voters_reached", GAUGE,
        "On the leader: voters heard from in the last 5 seconds, itself included.",
        _fact("voters_reached"),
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
        _fact("commit_index"),
    ),
    Measure(
        "pyraft_applied_index", GAUGE, "The last entry applied on this node.", _fact("index")
    ),
    Measure(
        "pyraft_clock_offset_seconds", GAUGE,
        "How far this machine's clock is ahead of the cluster's.", _fact("clock_off_ms", 0.001),
    ),
    Measure(
        "pyraft_differing_nodes", GAUGE, "Nodes whose data differ from the majority's.",
        lambda facts: [((), len(facts["digests_differing"]))],
    ),
    # Clients and commands
    Measure("pyraft_clients", GAUGE, "Connected clients.", _fact("connected_clients")),
    Measure("pyraft_clients_max", GAUGE, "The limit on connected clients.", _fact("clients_max")),
    Measure(
        "pyraft_clients_waiting", GAUGE, "Clients blocked in a command such as BLPOP.",
        _fact("waiting_clients"),
    ),
    Measure(
        "pyraft_connections_total", COUNTER, "Connections received.",
        _fact("connections_total"),
    ),
    Measure(
        "pyraft_connections_rejected_total", COUNTER, "Connections refused at the limit.",
        _fact("connections_rejected"),
    ),
    Measure(
        "pyraft_received_bytes_total", COUNTER, "Bytes received from clients.", _fact("input_bytes")
    ),
    Measure("pyraft_sent_bytes_total", COUNTER, "Bytes sent to clients.", _fact("output_bytes")),
    Measure(
        "pyraft_commands_total", COUNTER, "Commands sent to this node.", _calls, ("command",)
    ),
    Measure(
        "pyraft_errors_total", COUNTER, "Commands that were answered with an error.", _errors,
        ("code",),
    ),
    Measure(
        "pyraft_handler_seconds_total", COUNTER,
        "Time spent in handlers (sampled), including writes sent to other nodes.",
        _handler_seconds, ("command",),
    ),
    Measure(
        "pyraft_reads_total", COUNTER, "Reads, by consistency level.",
        lambda facts: [
            ((name.removeprefix("reads_"),), count)
            for name, count in facts.items() if name.startswith("reads_")
        ],
        ("level",),
    ),
    Measure(
        "pyraft_applied_writes_total", COUNTER, "Writes applied here, from clients of all nodes.",
        _fact("written_total"),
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
        "Times that a new certificate or cluster secret was loaded.", _credentials("changes"),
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
        "pyraft_disk_bytes", GAUGE, "Size of the disk with the node's folder.", _fact("disk_bytes")
    ),
    Measure("pyraft_disk_free_bytes", GAUGE, "Free space on that disk.", _fact("disk_free_bytes")),
    Measure(
        "pyraft_snapshot_index", GAUGE, "The last entry in the newest snapshot.",
        _fact("snapshot_index"),
    ),
    Measure(
        "pyraft_snapshot_bytes", GAUGE, "Size of the newest snapshot.", _fact("snapshot_bytes")
    ),
    Measure(
        "pyraft_snapshot_failures_total", COUNTER, "Snapshots that could not be written.",
        _fact("snapshot_failures"),
    ),
    Measure(
        "pyraft_keys", GAUGE, "Keys in a database.",
        lambda facts: [((number,), keys) for number, (keys, _) in facts["databases"].items()],
        ("database",),
    ),
    Measure(
        "pyraft_cpu_seconds_total", COUNTER, "Processor time of the node's two processes.",
        lambda facts: [((name,), used.cpu_seconds) for name, used in facts["processes"].items()],
        ("process",),
    ),
    Measure(
        "pyraft_memory_bytes", GAUGE, "Memory of the node's two processes.",
        lambda facts: [((name,), used.memory_bytes) for name, used in facts["processes"].items()],
        ("process",),
    ),
    Measure(
        "pyraft_memory_used_bytes", GAUGE, "Memory counted for `maxmemory`.", _fact("used_memory")
    ),
    Measure("pyraft_memory_limit_bytes", GAUGE, "`maxmemory`, or 0 for none.", _fact("maxmemory")),
    Measure(
        "pyraft_memory_evicts", GAUGE,
        "1 if `maxmemory-policy` evicts keys, 0 for `noeviction`.",
        _fact("evicts"),
    ),
    Measure(
        "pyraft_evicted_keys_total", COUNTER, "Keys evicted to free memory.",
        _fact("evicted_keys"),
    ),
    Measure(
        "pyraft_consensus_restarts_total", COUNTER,
        "Restarts of the consensus process.", _fact("consensus_restarts"),
    ),
    Measure(
        "pyraft_handlers_failed_total", COUNTER, "Exceptions raised by the program's handlers.",
        _fact("handlers_failed"),
    ),
    Measure("pyraft_group_slots", GAUGE, "Slots of each group.", _groups("slots"), ("group",)),
    Measure(
        "pyraft_group_up", GAUGE, "1 if a group has a leader and this node can reach it.",
        _groups("up"), ("group",),
    ),
    Measure(
        "pyraft_slot_moves", GAUGE, "Unfinished moves from and to this node's group.",
        _fact("slot_moves"),
    ),
    Measure(
        "pyraft_relay_dropped_total", COUNTER,
        "Published messages that could not be passed to another group.", _fact("relay_dropped"),
    ),
    Measure(
        "pyraft_service", GAUGE,
        "Numbers that services report, such as the `sessions` and `znodes` of `zookeeper`.",
        _services, ("service", "name"),
    ),
)  # fmt: skip


def _metric(measure: Measure, facts: Facts) -> Metric:
    name, kind = measure.name, measure.kind
    metric = Metric(name.removesuffix("_total"), measure.help, kind)
    if kind == HISTOGRAM:
        buckets, total = measure.read(facts)
        for end, count in buckets:
            metric.add_sample(f"{name}_bucket", {"le": "+Inf" if end > 1e9 else repr(end)}, count)
        metric.add_sample(f"{name}_count", {}, buckets[-1][1])
        metric.add_sample(f"{name}_sum", {}, total)
        return metric
    for values, number in measure.read(facts):
        # A program's names and error codes may hold bytes that are not UTF-8.
        texts = (str(value).encode("utf-8", "backslashreplace").decode() for value in values)
        metric.add_sample(name, dict(zip(measure.labels, texts, strict=True)), number)
    return metric


class _Once:
    """A collector for prometheus_client over one set of facts."""

    def __init__(self, facts: Facts) -> None:
        self._facts = facts

    def collect(self) -> Iterator[Metric]:
        """Yield every metric that has samples."""
        for measure in MEASURES:
            metric = _metric(measure, self._facts)
            if metric.samples:
                yield metric
            time.sleep(0)  # let the serving thread run


def expose(facts: Facts, accept: str) -> tuple[bytes, str]:
    """Return the metrics in the format that the `Accept` header asks for, and its content type."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(_Once(facts))
    encode, content_type = choose_encoder(accept)
    return encode(registry), content_type
