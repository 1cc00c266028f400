"""The data of the status page. Only `errors_of` may contain stored keys or values."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from pyraft_fast._output.public_figures import SUMMARIES
from pyraft_fast._output.redaction import REDACTED, without_secret_values
from pyraft_fast._output.statistics import (
    Histogram,
    command_stats,
    machine_write_times,
)
from pyraft_fast._server.web.health import Health, health_of
from pyraft_fast._server.web.history import SampleHistory
from pyraft_fast._server.web.members import members_of
from pyraft_fast._server.web.processes import processes
from pyraft_fast._version import VERSION

DAY_SECONDS: Final = 86_400
EXPIRY_WARNING_DAYS: Final = 14


def status_of(info: Mapping[str, Any], history: SampleHistory) -> dict[str, object]:
    """Return the object that `page/status.js` displays, given the `public_figures`."""
    health = health_of(info)
    return {
        "node": {
            "id": info["nid"],
            "address": info["addr"],
            "version": VERSION,
            "role": info["role"],
            "term": info["term"],
            "leader": info["leader_nid"],
            "unready": info["unready"],
            "refused": _refusal(info),
            "settling": info["is_settling"],
            "age": round(info["age"], 1),
            "uptime": info["uptime_seconds"],
            "fsync": info["fsync"],
            "reads": info["reads"],
        },
        "members": members_of(info),
        "health": health._asdict(),
        "groups": info.get("groups", []),
        "moves": info.get("moves", []),
        "machines": [_machine(machine, info) for machine in info.get("machines", ())],
        "commands": _commands(info, history),
        "migrations": info.get("migrations", ""),
        "transfers": info.get("transfers", ""),
        "services": info.get("services", {}),
        "voters": len(info["voters"]),
        "log": {
            "committed": info["commit_index"],
            "applied": info["index"],
            "behind": max(0, info["commit_index"] - info["index"]),
        },
        "clients": {"now": info["connected_clients"], "most": info["clients_max"]},
        "keys": sum(keys for keys, _ in info["databases"].values()),
        "databases": {number: keys for number, (keys, _) in info["databases"].items()},
        "rates": history.rates(),
        "times": history.times_ms(),
        "busiest": history.busiest(),
        "memory": {name: used.memory_bytes for name, used in processes(info).items()},
        "disk": {"size": info.get("disk_bytes", 0), "free": info.get("disk_free_bytes", 0)},
        "snapshot": {
            "index": info["snapshot_index"],
            "bytes": info["snapshot_bytes"],
            "seconds": round(info["snapshot_took_seconds"], 2),
            "written": info["last_save_seconds"],
            "writing": info["saving"],
            "ok": info["last_save_ok"],
        },
        "warnings": _warnings(info, health),
        "events": [[round(when, 1), text] for when, text in reversed(info["recent"])],
        "time": info["time"],
    }


def outline_of(info: Mapping[str, Any], may_read: Callable[[str], bool]) -> dict[str, object]:
    """Return what the page needs to browse data, for a visitor who may not see the figures.

    `may_read` tells by a machine's name whether this visitor may see its state.
    """
    return {
        "machines": [machine for machine in info.get("machines", ()) if may_read(machine["name"])],
        "databases": dict.fromkeys(info["databases"]),
        "time": info["time"],
    }


def errors_of(info: Mapping[str, Any]) -> dict[str, object]:
    """The details of the warnings, and the commands' errors."""
    return {
        "commands": _latest_errors(info),
        "problems": [without_secret_values(text) for text in _problems(info)],
        "refused": without_secret_values(_refusal(info)),
    }


def _refusal(info: Mapping[str, Any]) -> str:
    return str(info.get("machines_refused") or info.get("migrations_failed", ""))


def _problems(info: Mapping[str, Any]) -> list[str]:
    texts = {field: info.get(field, "") for field in SUMMARIES}
    if not info["repairs_uncleared"]:
        del texts["last_repair"]
    return [text for text in texts.values() if text]


def _latest_errors(info: Mapping[str, Any]) -> dict[str, str]:
    """The message of the latest error of each of the program's commands."""
    errors = {}
    for name in info["program_commands"]:
        stats = command_stats(info).get(name)
        if stats is None or not stats.latest_error:
            continue
        if name in info["commands_with_secrets"]:  # any part of the message may come from one
            errors[name] = f"{REDACTED}, because the command takes a secret"
        else:
            message = stats.latest_error.removeprefix(f"handler {name!r} failed: ")
            errors[name] = without_secret_values(message)
    return errors


def _commands(info: Mapping[str, Any], history: SampleHistory) -> list[dict[str, object]]:
    """The program's commands by name, with this node's figures."""
    rates = history.call_rates()
    commands = []
    for name in sorted({*info["program_commands"]}):
        command = {"name": name, "rate": rates.get(name, 0), "calls": 0, "errors": 0, "raised": 0}
        stats = command_stats(info).get(name)
        if stats is not None:
            errors = stats.failed + stats.refused - stats.intended
            command.update(calls=stats.calls, errors=errors, raised=stats.intended)
        commands.append({**command, "times": _times_ms(name, info)})
    return commands


def _times_ms(name: str, info: Mapping[str, Any]) -> list[float] | None:
    """The median and the 99th percentile of a command's runs, or None if it has not run."""
    # The leader runs a machine's write, and the others only store its result. Just after an
    # election, only an earlier leader has measured anything.
    cards = info["cards"]
    own = machine_write_times(info).get(name)
    for nid in (info["leader_nid"], info["nid"], *cards):
        if nid == info["nid"] and own is not None:
            return _shares_ms(own)
        if nid in cards and name in cards[nid].write_times_ns:
            return [took_ns / 1e6 for took_ns in cards[nid].write_times_ns[name]]
    stats = command_stats(info).get(name)
    return None if stats is None else _shares_ms(stats.times)


def _shares_ms(times: Histogram) -> list[float] | None:
    return [times.share_ns(share) / 1e6 for share in (0.5, 0.99)] if times.count else None


def _machine(machine: Mapping[str, Any], info: Mapping[str, Any]) -> dict[str, object]:
    """A machine with the counts of its timers."""
    timers = [one for one in info["timers"] if one["field"].partition(".")[0] == machine["name"]]
    counts = {kind: sum(one[kind] for one in timers) for kind in ("waiting", "failing", "held")}
    return {**machine, "timers": counts if timers else None}


def _warnings(info: Mapping[str, Any], health: Health) -> list[str]:
    """List the problems that need an operator's attention."""
    found = []
    size = info.get("disk_bytes", 0)
    free = info.get("disk_free_bytes", 0)
    if size and free < size / 10:
        found.append("The disk is nearly full.")
    if abs(info["clock_off_ms"]) > 1000:
        found.append(f"This host's clock is off by {info['clock_off_ms'] / 1000:.1f} s.")
    if not info["last_save_ok"]:
        found.append("The last snapshot could not be written; the log says why.")
    if info["digests_differing"]:
        found.append(f"Data differ on {', '.join(info['digests_differing'])}.")
    if info["digests_late"]:
        found.append(f"Replies are waiting for node {' or '.join(info['digests_late'])}.")
    found += [f"{text[0].upper()}{text[1:]}." for text in _problems(info)]
    if info["commands_suspended"]:
        found.append(f"Suspended: {', '.join(info['commands_suspended'])}.")
    if info["scripts_stopped"]:
        found.append(f"Stopped after writing: {', '.join(info['scripts_stopped'])}; see the log.")
    if info["commands_isolated"]:
        found.append(f"Crashed or hung: {', '.join(info['commands_isolated'])}; see the log.")
    if info.get("machines_waiting"):
        found.append(f"{info['machines_waiting']}.")
    if info.get("calls_waiting"):
        found.append(f"Refused until a migration ends: {info['calls_waiting']}.")
    if info["ids_claimed"]:
        found.append(f"Two nodes claim one id: {info['ids_claimed']}.")
    for kind in ("failing", "held"):
        if fields := [timer["field"] for timer in info["timers"] if timer[kind]]:
            found.append(f"Timers are {kind} in {', '.join(fields)}; RAFT.TIMERS lists them.")
    if set(info["members_down"]).intersection(info["voters"]):
        found.append(health.detail)
    if 0 < 0.9 * info["maxmemory"] < info["used_memory"] and not info["evicts"]:
        found.append("Memory use is close to maxmemory, where writes are refused.")
    silent = (group["group"] for group in info.get("groups", ()) if not group["up"])
    found += [f"Group {number} has no leader or cannot be reached." for number in silent]
    for credential in info["credentials"]:
        if credential["problem"]:
            found.append(f"The {credential['name']} could not be reloaded; the log says why.")
        days = (credential.get("expires", float("inf")) - info["time"]) / DAY_SECONDS
        if days < EXPIRY_WARNING_DAYS:
            when = f"expires in {days:.1f} days" if days > 0 else "has expired"
            found.append(f"The {credential['name']} {when}.")
    return found
