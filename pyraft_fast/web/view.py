"""The data of the status page, as one JSON object. It never contains stored keys or values."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from pyraft_fast.version import VERSION
from pyraft_fast.web.history import History

DAY_SECONDS: Final = 86_400
EXPIRY_WARNING_DAYS: Final = 14
DOWN_MS: Final = 5000  # of silence, as in INFO


def status_of(facts: Mapping[str, Any], history: History) -> dict[str, Any]:
    """Return the object that `page/status.js` displays."""
    return {
        "node": {
            "id": facts["nid"],
            "address": facts["addr"],
            "version": VERSION,
            "role": facts["role"],
            "term": facts["term"],
            "leader": facts["leader_nid"],
            "unready": facts["unready"],
            "age": round(facts["age"], 1),
            "uptime": facts["uptime_seconds"],
            "fsync": facts["fsync"],
            "reads": facts["reads"],
        },
        "members": [_member(one, facts) for one in facts["members"]],
        "groups": facts.get("groups", []),
        "moves": facts.get("moves", []),
        "machines": facts.get("machines", []),
        "services": facts.get("services", {}),
        "voters": len(facts["voters"]),
        "log": {
            "committed": facts["commit_index"],
            "applied": facts["index"],
            "behind": max(0, facts["commit_index"] - facts["index"]),
        },
        "clients": {"now": facts["connected_clients"], "most": facts["clients_max"]},
        "keys": sum(keys for keys, _ in facts["databases"].values()),
        "rates": history.rates(),
        "times": history.times_ms(),
        "busiest": history.busiest(),
        "memory": {name: used.memory_bytes for name, used in facts["processes"].items()},
        "disk": {"size": facts.get("disk_bytes", 0), "free": facts.get("disk_free_bytes", 0)},
        "snapshot": {
            "index": facts["snapshot_index"],
            "bytes": facts["snapshot_bytes"],
            "seconds": round(facts["snapshot_took_seconds"], 2),
            "written": facts["last_save_seconds"],
            "writing": facts["saving"],
            "ok": facts["last_save_ok"],
        },
        "warnings": _warnings(facts),
        "events": [[round(when, 1), text] for when, text in reversed(facts["recent"])],
        "time": facts["time"],
    }


def _member(member: Mapping[str, Any], facts: Mapping[str, Any]) -> dict[str, Any]:
    nid = member["nid"]
    role = "follower" if member["role"] == "voter" else member["role"]
    shown = {"id": nid, "address": member["addr"], "here": nid == facts["nid"]}
    if nid == facts["nid"]:
        shown["role"] = facts["role"]
        return shown
    shown["role"] = "leader" if nid == facts["leader_nid"] else role
    if _is_down(member):
        shown["role"] = "down"
    shown["silent"] = member.get("contact_ms", -1)
    shown["lag"] = member.get("lag", -1)  # only a leader knows
    return shown


def _is_down(member: Mapping[str, Any]) -> bool:
    """Whether the link to another member is closed, or has been silent for too long."""
    return not member.get("up", True) or member.get("contact_ms", 0) > DOWN_MS


def _warnings(facts: Mapping[str, Any]) -> list[str]:
    """List the problems that need an operator's attention."""
    found = []
    size, free = facts.get("disk_bytes", 0), facts.get("disk_free_bytes", 0)
    if size and free < size / 10:
        found.append("The disk is nearly full.")
    if abs(facts["clock_off_ms"]) > 1000:
        found.append(f"This machine's clock is off by {facts['clock_off_ms'] / 1000:.1f} s.")
    if not facts["last_save_ok"]:
        found.append("The last snapshot could not be written; the log says why.")
    if facts["digests_differing"]:
        found.append(f"Data differ on {', '.join(facts['digests_differing'])}.")
    down = [one["nid"] for one in facts["members"] if _is_down(one)]
    if lost := set(down).intersection(facts["voters"]):
        voters = len(facts["voters"])
        found.append(f"Only {voters - len(lost)} of {voters} voters can be reached.")
    if 0 < 0.9 * facts["maxmemory"] < facts["used_memory"] and not facts["evicts"]:
        found.append("Memory use is close to maxmemory, where writes are refused.")
    silent = (one["group"] for one in facts.get("groups", ()) if not one["up"])
    found += [f"Group {number} has no leader or cannot be reached." for number in silent]
    for one in facts["credentials"]:
        if one["problem"]:
            found.append(f"The {one['name']} could not be reloaded; the log says why.")
        days = (one.get("expires", float("inf")) - facts["time"]) / DAY_SECONDS
        if days < EXPIRY_WARNING_DAYS:
            when = f"expires in {days:.1f} days" if days > 0 else "has expired"
            found.append(f"The {one['name']} {when}.")
    return found
