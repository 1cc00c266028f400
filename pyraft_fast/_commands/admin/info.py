"""INFO, ROLE and MODULE: the state of the node, in the format that Redis tools read.

The engine's `fetch_info` supplies one dict. A missing field is shown with a neutral value. The
fields are:

- Identity: version, nid, addr ("host:port"), run_id (40 hex digits), cluster (int).
- Counters: uptime_seconds, connected_clients, waiting_clients, clients_max, connections_total,
  connections_rejected, commands_total, commands_per_second, input_bytes, output_bytes,
  callbacks_failed, handlers_failed.
- Memory, under INFO's own names: used_memory and its variants, mem_fragmentation_ratio and _bytes,
  maxmemory, maxmemory_policy, evicted_keys, expired_keys.
- Modes: loading and password (bool), fsync and reads (str).
- start_seconds (epoch), is_disk_full, and leaderless_seconds (-1 if it has never known a leader).
- unready: why the node is not ready, or "". Other members have `ready` once they have reported.
- Snapshots: last_save_seconds (epoch), last_save_duration_seconds, saving, last_save_ok, forks,
  last_fork_us, snapshot_index, log_commands (since the last snapshot), transfers (their progress).
- History: history_bytes, and the oldest state that a restore reaches, as history_index and
  history_time (epoch). Both are 0 for the cluster's beginning.
- Raft: role (leader, follower, candidate, learner, observer, joining or removed), state (one
  letter), term, index (last applied), commit_index, last_index, leader_nid, leader_addr.
- Security: tls_port, links (how nodes authenticate: "secret", "tls", both or "open"),
  links_unproven (ids of nodes admitted without proof).
- Lists of ids: voters, learners (all non-voters), observers (learners that are never promoted).
- other_clusters: the addresses of nodes that list this one or are listed by it, but are no members.
- ids_claimed: the members whose id a second node has claimed lately, as text.
- files_refused: the password, secret or certificates that could not be reloaded, as text.
- members: dicts with nid, addr, role, up and contact_ms. A leader adds match, lag (once known),
  state, inflight_bytes (sent but not acknowledged) and queued_bytes (waiting on the link).
- Reads served per level: reads_linearizable, reads_lease, reads_max-age, reads_local. A max-age
  read that needed a round counts as linearizable.
- Digests: digests (the mode), digests_count (entries), digests_differing (ids), and the indexes up
  to which a majority or all voters agree: digests_agreed, digests_agreed_by_all. digests_late has
  the ids of the running nodes for which replies are waiting.
- Repairs: repairs_uncleared (a count), last_repair (a sentence), commands_suspended (names).
- values_unstorable: where handlers have left values that make snapshots fail, as text.
- Scripts: scripts_stopped (the names of those that a limit has stopped after they had written).
- Upgrades: level (agreed), level_known (by this release), and the handler names in commands_refused
  and versions_needed; see `_server.upgrades.versions`. The members' kinds of CPU are in processors.
- level_delay: what the rise to level_known waits for, as text.
- machines: dicts with the name, version and items of each typed machine.
- timers: dicts with the counts of each field of timers; see `MachineVersions.timer_counts`.
- clock_off_ms: how far this host's clock is ahead of the cluster's.
- wal: a dict of plain values, shown as wal_<name>.
- command_stats: call statistics by command. other_stats covers calls that reached no handler; see
  `_server.dispatch.command_stats`.

A few texts may quote keys and values, which exporters would pass on. Only the section `details` has
them. It must be asked for by name, and by a user who may see all data.
"""

import os
import platform
import random
import resource
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from pyraft_fast._base.limits import DOWN_MS
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._output.public_figures import SUMMARIES, public_figures
from pyraft_fast._output.statistics import (
    CommandCounts,
    Histogram,
    command_stats,
    machine_write_times,
    other_stats,
)
from pyraft_fast._store.channels import NAMED, PATTERN, SHARDED
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words, arity_error, subcommand_error
from pyraft_fast.errors import CommandError, printable
from pyraft_fast.protocol.replies import Status, Verbatim

COMMANDS: Final = Commands("server")

# Lines of the raft section, and the field that each shows.
_RAFT_LINES: Final = {
    "node_id": "nid",
    "node_addr": "addr",
    "role": "role",
    "state": "state",
    "term": "term",
    "leader_id": "leader_nid",
    "leader_addr": "leader_addr",
    "leader_busy_with": "leader_busy_with",
    "writes_refused": "writes_refused",
    "migrations": "migrations",
    "migrations_failed": "migrations_failed",
    "machines_waiting": "machines_waiting",
    "calls_waiting": "calls_waiting",
    "machines_refused": "machines_refused",
    "machines_unclaimed": "machines_unclaimed",
    "machines_stranded": "machines_stranded",
    "drill": "drill",
    "slots_disputed": "slots_disputed",
    "groups_missing": "groups_missing",
    "commit_index": "commit_index",
    "applied_index": "index",
    "last_index": "last_index",
    "snapshot_index": "snapshot_index",
    "history_index": "history_index",
    "history_time": "history_time",
    "history_bytes": "history_bytes",
    "cluster_id": "cluster",
    "links": "links",
    "fsync": "fsync",
    "reads": "reads",
    "reads_linearizable": "reads_linearizable",
    "reads_lease": "reads_lease",
    "reads_max_age": "reads_max-age",
    "reads_local": "reads_local",
    "other_clusters": "other_clusters",
    "ids_claimed": "ids_claimed",
    "files_refused": "files_refused",
    "transfers": "transfers",
    "pending_batches": "pending_batches",
    "consensus_pid": "consensus_pid",
    "consensus_restarts": "consensus_restarts",
    "repairs_uncleared": "repairs_uncleared",
    "last_repair": "last_repair",
    "level": "level",
    "level_known": "level_known",
    "level_delay": "level_delay",
    "clock_off_ms": "clock_off_ms",
    "digests": "digests",
    "digests_count": "digests_count",
    "digests_agreed": "digests_agreed",
    "digests_agreed_by_all": "digests_agreed_by_all",
}
REDIS_VERSION: Final = "7.4.0"  # clients decide by it which commands they send
SYSTEM_BYTES: Final = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
TTL_SAMPLES: Final = 64
NodeInfo = Mapping[str, Any]
Fields = Sequence[tuple[str, object]]  # the names and values of a section


@COMMANDS.local(
    "INFO [section ...]",
    "1.0.0",
    "Returns this node's state and statistics.",
    acl="dangerous",
    harmless=True,
    inline=True,
    lists_names=True,
)
def do_info(node: AdminHost, words: Words) -> Verbatim:
    wanted = {str(word).lower() for word in words[1:]} or {"default"}
    if {"all", "everything"} & wanted:
        wanted |= SECTIONS.keys()
    elif "default" in wanted:
        wanted |= SECTIONS.keys() - ON_DEMAND
    info = node.engine.status.fetch_info()
    public = public_figures(info)
    sections = {name: build(node, public) for name, build in SECTIONS.items() if name in wanted}
    if "details" in wanted and node.command_gate.scope is None:
        sections["details"] = [(f"raft_{name}", info.get(name, "")) for name in SUMMARIES]
    parts = [
        f"# {_title(name)}\r\n" + "".join(_line(*field) for field in fields)
        for name, fields in sections.items()
    ]
    return Verbatim("\r\n".join(parts))


def _line(name: str, value: object) -> str:
    """Format a field. A program, or even its clients, may choose names and error codes."""
    return printable(f"{name.replace(':', '_')}:{value}") + "\r\n"


def _title(section: str) -> str:
    return "CPU" if section == "cpu" else section.capitalize()


def split_addr(addr: str) -> tuple[str, int]:
    """("host", port) of "host:port"; ("", 0) for an empty text."""
    host, _, port = str(addr).rpartition(":")
    return host.strip("[]"), int(port) if port.isdigit() else 0


def is_leader(info: NodeInfo) -> bool:
    """Whether the node leads, as far as its serving side knows."""
    return info.get("role") == "leader"


def is_removed(info: NodeInfo) -> bool:
    """Whether the node is out of the cluster for good."""
    return info.get("role") == "removed"


def is_down(info: NodeInfo, member: Mapping[str, Any]) -> bool:
    """Whether this node has lost its link to a member, or has not heard from it for too long."""
    if member["nid"] == info.get("nid"):
        return False
    return not member.get("up", True) or not 0 <= int(member.get("contact_ms", 0)) <= DOWN_MS


def _connected(info: NodeInfo) -> list[dict[str, Any]]:
    """The other members that are up."""
    members = info.get("members", [])
    return [
        member
        for member in members
        if member["nid"] != info.get("nid") and not is_down(info, member)
    ]


def _server(node: AdminHost, info: NodeInfo) -> Fields:
    uptime = int(info.get("uptime_seconds", 0))
    return [
        ("redis_version", REDIS_VERSION),
        ("pyraft_fast_version", info.get("version", "")),
        ("redis_mode", node.command_gate.mode),
        ("os", f"{platform.system()} {platform.release()} {platform.machine()}"),
        ("arch_bits", 64),
        ("multiplexing_api", "epoll"),
        ("process_id", info.get("process_id", 0)),
        ("run_id", info.get("run_id", "0" * 40)),
        ("tcp_port", split_addr(info.get("addr", ""))[1]),
        ("tls_port", info.get("tls_port", 0)),
        ("python_version", platform.python_version()),
        ("server_time_usec", time.time_ns() // 1000),
        ("uptime_in_seconds", uptime),
        ("uptime_in_days", uptime // 86400),
        ("executable", sys.executable),
        ("config_file", info.get("config_file", "")),
    ]


def _clients(node: AdminHost, info: NodeInfo) -> Fields:
    return [
        ("connected_clients", info.get("connected_clients", 0)),
        ("maxclients", info.get("clients_max", 0)),
        ("blocked_clients", info.get("waiting_clients", 0)),
        ("tracking_clients", info.get("tracking_clients", 0)),
        ("pubsub_clients", len(node.store.channels.clients)),
    ]


def _human(size: int) -> str:
    for unit, letter in ((1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")):
        if size >= unit:
            return f"{size / unit:.2f}{letter}"
    return f"{size}B"


def _memory(node: AdminHost, info: NodeInfo) -> Fields:
    """Report on the serving process. Free space in its heap counts as resident, but not as used."""
    held = int(info.get("used_memory_rss", 0))
    sizes = {
        "used_memory": int(info.get("used_memory", 0)),
        "used_memory_rss": held,
        "used_memory_peak": int(info.get("used_memory_peak", held)),
        "used_memory_startup": int(info.get("used_memory_startup", 0)),
        "used_memory_scripts": node.store.scripts.chars + node.store.libraries.chars,
        "total_system_memory": SYSTEM_BYTES,
        "maxmemory": int(info.get("maxmemory", 0)),
    }
    lines: list[tuple[str, object]] = []
    for name, size in sizes.items():
        lines += [(name, size), (f"{name}_human", _human(size))]
    return [
        *lines,
        ("maxmemory_policy", info.get("maxmemory_policy", "noeviction")),
        ("used_memory_overhead", info.get("used_memory_overhead", 0)),
        ("used_memory_dataset", info.get("used_memory_dataset", 0)),
        ("mem_fragmentation_ratio", f"{info.get('mem_fragmentation_ratio', 1):.2f}"),
        ("mem_fragmentation_bytes", info.get("mem_fragmentation_bytes", 0)),
        ("number_of_cached_scripts", len(node.store.scripts)),
        ("number_of_functions", node.store.libraries.function_count),
        ("number_of_libraries", len(node.store.libraries.known)),
    ]


def last_save_seconds(info: NodeInfo) -> int:
    """The Unix time of the last snapshot. As in Redis, the start counts as one."""
    return int(info.get("last_save_seconds", 0) or info.get("start_seconds", 0))


def _persistence(node: AdminHost, info: NodeInfo) -> Fields:
    saving = int(bool(info.get("saving", False)))
    status = "ok" if info.get("last_save_ok", True) else "err"
    seconds = info.get("last_save_duration_seconds", -1)
    lines = [
        ("loading", int(bool(info.get("loading", False)))),
        ("rdb_changes_since_last_save", info.get("log_commands", 0)),
        ("rdb_bgsave_in_progress", saving),
        ("rdb_last_save_time", last_save_seconds(info)),
        ("rdb_last_bgsave_status", status),
        ("rdb_last_bgsave_time_sec", seconds),
        ("rdb_saves", info.get("forks", 0)),
        ("aof_enabled", 1),  # the log; a write error would end the node
        ("aof_rewrite_in_progress", saving),  # a snapshot is what shortens the log
        ("aof_last_rewrite_time_sec", seconds),
        ("aof_last_bgrewrite_status", status),
        ("aof_rewrite_scheduled", 0),
        ("aof_last_write_status", "err" if info.get("is_disk_full") else "ok"),
        ("fsync", info.get("fsync", "always")),
        ("snapshot_index", info.get("snapshot_index", 0)),
    ]
    return lines + [(f"wal_{name}", value) for name, value in info.get("wal", {}).items()]


def _stats(node: AdminHost, info: NodeInfo) -> Fields:
    listeners = node.store.channels.of
    return [
        ("total_connections_received", info.get("connections_total", 0)),
        ("total_commands_processed", info.get("commands_total", 0)),
        ("instantaneous_ops_per_sec", info.get("commands_per_second", 0)),
        ("total_net_input_bytes", info.get("input_bytes", 0)),
        ("total_net_output_bytes", info.get("output_bytes", 0)),
        ("rejected_connections", info.get("connections_rejected", 0)),
        ("evicted_clients", info.get("evicted_clients", 0)),
        ("expired_keys", info.get("expired_keys", 0)),
        ("tracking_total_keys", info.get("tracking_total_keys", 0)),
        ("evicted_keys", info.get("evicted_keys", 0)),
        *_hits(info),
        ("pubsub_channels", len(listeners[NAMED])),
        ("pubsub_patterns", len(listeners[PATTERN])),
        ("pubsubshard_channels", len(listeners[SHARDED])),
        ("latest_fork_usec", info.get("last_fork_us", 0)),
        ("total_forks", info.get("forks", 0)),
        ("total_error_replies", sum(_errors_of(info).values())),
        ("handlers_failed", info.get("handlers_failed", 0)),
        ("callbacks_failed", info.get("callbacks_failed", 0)),
    ]


def _hits(info: NodeInfo) -> list[tuple[str, int]]:
    """Count GET only, because nil does not mean a miss for every command."""
    get = command_stats(info).get("get")
    missed = 0 if get is None else get.missed
    return [
        ("keyspace_hits", 0 if get is None else max(0, get.calls - missed - get.failed)),
        ("keyspace_misses", missed),
    ]


def _errors_of(info: NodeInfo) -> dict[str, int]:
    """Count the errors sent to clients, by code."""
    found: dict[str, int] = {}
    for stats in (*command_stats(info).values(), *other_stats(info)):
        for code, count in stats.errors.items():
            found[code] = found.get(code, 0) + count
    return found


def _called(info: NodeInfo) -> Iterator[tuple[str, CommandCounts]]:
    stats = command_stats(info)
    return ((name, stats[name]) for name in sorted(stats) if stats[name].calls)


def _cpu(node: AdminHost, info: NodeInfo) -> Fields:
    own = resource.getrusage(resource.RUSAGE_SELF)
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    return [
        ("used_cpu_sys", f"{own.ru_stime:.6f}"),
        ("used_cpu_user", f"{own.ru_utime:.6f}"),
        ("used_cpu_sys_children", f"{ended.ru_stime:.6f}"),
        ("used_cpu_user_children", f"{ended.ru_utime:.6f}"),
    ]


def _times_of(info: NodeInfo, name: str) -> Histogram:
    """The durations of a command. A machine's write is timed as the leader executes it."""
    return machine_write_times(info).get(name) or command_stats(info)[name].times


def _commandstats(node: AdminHost, info: NodeInfo) -> Fields:
    """Call counts are exact; times come from a sample."""
    lines = []
    for name, stats in _called(info):
        times = _times_of(info, name)
        each_us = times.sum_ns / max(times.count, 1) / 1000
        lines.append(
            (
                f"cmdstat_{name}",
                f"calls={stats.calls},usec={round(each_us * stats.calls)},"
                f"usec_per_call={each_us:.2f},rejected_calls={stats.refused},"
                f"failed_calls={stats.failed}",
            )
        )
    return lines


def _errorstats(node: AdminHost, info: NodeInfo) -> Fields:
    return [(f"errorstat_{code}", f"count={n}") for code, n in sorted(_errors_of(info).items())]


def _latencystats(node: AdminHost, info: NodeInfo) -> Fields:
    lines = []
    for name, _ in _called(info):
        times = _times_of(info, name)
        if times.count:
            shares = ((50, 0.5), (99, 0.99), (99.9, 0.999))
            shown = [f"p{of}={times.share_ns(share) / 1000:.3f}" for of, share in shares]
            lines.append((f"latency_percentiles_usec_{name}", ",".join(shown)))
    return lines


def _replication(node: AdminHost, info: NodeInfo) -> Fields:
    others = _connected(info)
    index = info.get("index", 0)
    if is_leader(info):
        lines: list[tuple[str, object]] = [("role", "master"), ("connected_slaves", len(others))]
        for at, member in enumerate(others):
            host, port = split_addr(member["addr"])
            lag = max(0, int(member.get("contact_ms", 0))) // 1000
            offset = member.get("match", 0)
            state = "send_bulk" if member.get("state") == "snapshot" else "online"
            line = f"ip={host},port={port},state={state},offset={offset},lag={lag}"
            lines.append((f"slave{at}", line))
    else:
        host, port = split_addr(info.get("leader_addr", ""))
        lines = [
            ("role", "slave"),
            ("master_host", host),
            ("master_port", port),
            ("master_link_status", "up" if info.get("leader_nid") else "down"),
            *_last_contact(info),
            ("master_sync_in_progress", int(bool(info.get("loading", False)))),
            ("slave_repl_offset", index),
            ("slave_read_only", 0),
            ("connected_slaves", 0),
        ]
    return [
        *lines,
        ("master_replid", f"{info.get('cluster', 0):040x}"),
        ("master_repl_offset", info.get("commit_index", index)),
    ]


def _last_contact(info: NodeInfo) -> list[tuple[str, int]]:
    """Report the time since the leader's last message, or for how long there has been no leader."""
    leader = info.get("leader_nid")
    if not leader:
        return [("master_link_down_since_seconds", info.get("leaderless_seconds", -1))]
    members = info.get("members", [])
    silent = [member.get("contact_ms", -1) for member in members if member["nid"] == leader]
    return [("master_last_io_seconds_ago", ms // 1000) for ms in silent if ms >= 0]


def _raft(node: AdminHost, info: NodeInfo) -> Fields:
    lines = [(f"raft_{shown}", info.get(name, "")) for shown, name in _RAFT_LINES.items()]
    lines.append(("raft_ready", int(info.get("unready") == "")))
    lines.append(("raft_unready", info.get("unready", "")))
    lines.append(("raft_last_snapshot_failed", int(not info.get("last_save_ok", True))))
    lines.append(("raft_values_unstorable", info.get("values_unstorable", "")))
    lines.append(("raft_replaying", int(bool(info.get("replaying")))))
    for name in (
        "voters",
        "learners",
        "observers",
        "links_unproven",
        "digests_differing",
        "digests_late",
        "commands_isolated",
        "commands_refused",
        "commands_suspended",
        "versions_needed",
        "processors",
        "scripts_stopped",
    ):
        lines.append((f"raft_{name}", ",".join(info.get(name, []))))
    others = [member for member in info.get("members", []) if member["nid"] != info.get("nid")]
    machines = info.get("machines", [])
    timers = info.get("timers", [])
    for title, listed in (("peer", others), ("machine", machines), ("timers", timers)):
        for at, item in enumerate(listed):
            shown = ",".join(f"{name}={value}" for name, value in item.items())
            lines.append((f"raft_{title}{at}", shown))
    return lines


def _keyspace(node: AdminHost, info: NodeInfo) -> Fields:
    lines = []
    for store in node.store.databases.selectable():
        count = store.live_count()
        expires = len(store.deadlines)
        if count:
            shown = f"keys={count},expires={expires},avg_ttl={_average_ttl_ms(store)}"
            lines.append((f"db{store.number}", shown))
    return lines


def _average_ttl_ms(store: Store) -> int:
    """Estimate it from a sample, as Redis does. The fixed seed keeps a graph of it steady."""
    keys = store.deadlines.sample(TTL_SAMPLES, random.Random(0).random)
    deadlines = [deadline for key in keys if (deadline := store.deadlines.peek(key)) is not None]
    left_ms = [ms for ms in map(store.left_ms, deadlines) if ms > 0]
    return sum(left_ms) // max(len(left_ms), 1)


def _cluster(node: AdminHost, info: NodeInfo) -> Fields:
    return [("cluster_enabled", int(node.command_gate.router is not None))]


ON_DEMAND: Final = {"commandstats", "latencystats"}  # shown only by name or with ALL
SECTIONS: Final = {
    "server": _server,
    "clients": _clients,
    "memory": _memory,
    "persistence": _persistence,
    "stats": _stats,
    "replication": _replication,
    "cpu": _cpu,
    "modules": lambda node, info: [],
    "commandstats": _commandstats,
    "errorstats": _errorstats,
    "latencystats": _latencystats,
    "raft": _raft,
    "cluster": _cluster,
    "keyspace": _keyspace,
}


@COMMANDS.local(
    "ROLE", "2.8.12", "Returns this node's role.", fast=True, acl=ADMIN, harmless=True, inline=True
)
def do_role(node: AdminHost, words: Words) -> list[object]:
    info = node.engine.status.fetch_info()
    index = int(info.get("index", 0))
    if not is_leader(info):
        host, port = split_addr(info.get("leader_addr", ""))
        link = "connected" if info.get("leader_nid") else "connect"
        return ["slave", host, port, "removed" if is_removed(info) else link, index]
    replicas = []
    for member in _connected(info):
        host, port = split_addr(member["addr"])
        replicas.append([host, str(port), str(member.get("match", 0))])
    return ["master", index, replicas]


MODULE: Final = (
    sub("LIST", "Returns an empty list.", acl=ADMIN),
    sub("LOAD path [argument ...]", "Refused; there are no modules.", acl=ADMIN),
    sub("LOADEX path [argument ...]", "Refused; there are no modules.", acl=ADMIN),
    sub("UNLOAD name", "Refused; there are no modules.", acl=ADMIN),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.local(
    "MODULE subcommand [argument ...]",
    "4.0.0",
    "Lists modules; there are none.",
    acl="",
    inline=True,
    subcommands=MODULE,
)
def do_module(node: AdminHost, words: Words) -> list[Status]:
    name = str(words[1]).lower()
    if name in ("load", "loadex", "unload"):
        raise CommandError("Redis modules are not supported; add commands in Python instead")
    if name not in ("list", "help"):
        raise subcommand_error("module", words[1])
    if len(words) > 2:
        raise arity_error(f"module|{name}")
    return [Status("MODULE LIST")] if name == "help" else []
