"""`pyraft-fast status`: a cluster's members, groups and machines, as a small table."""

import contextlib
import json
import socket
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from ssl import SSLError
from typing import Any, Final, TextIO

from pyraft_fast._base.limits import DOWN_MS
from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._ipc.readiness import DISK_FULL, DISK_STUCK, NOT_STORED
from pyraft_fast._tools.console.reach import describe_reach, longest_reach
from pyraft_fast._tools.data.connection_flags import ADDRESS_HELP, DEFAULT_HELP, add_client_flags
from pyraft_fast._tools.data.query import ANSWER_SECONDS, ask, ask_any, read_cluster
from pyraft_fast.client._addresses import ParsedAddresses, read_member
from pyraft_fast.errors import (
    ClusterDown,
    Denied,
    Loading,
    NoAuth,
    RaftException,
    WrongPass,
    printable,
)
lazy from pyraft_fast._server.groups.state import FIRST
lazy from pyraft_fast._server.groups.topology import voters_needed
lazy from pyraft_fast._store.full_checks import FAULT_ADVICE

EXIT_STATUS: Final = {"healthy": 0, "unavailable": 1, "degraded": 3}
EPILOG: Final = """\
LAG is the number of log entries by which a node is behind. The user needs the command INFO.
Problems that may quote data, such as why a migration has failed or data were repaired, come from
INFO details. They are shown in full only to a user who may read all keys.

exit status: 0 all members are ready and take writes; 1 no node answers, or a group has no leader
or takes no writes; 2 invalid flags; 3 the cluster works, but not all its members or commands do.
"""
# The lines of `details` come last, and so replace the summaries of the same names.
INFO: Final = "INFO", "default", "details"
RAFT_INFO: Final = "INFO", "raft", "details"
PROBLEMS: Final = {  # by the field of INFO that has the details
    "raft_leader_busy_with": "all writes wait for a slow call on the leader",
    "raft_digests_late": "replies wait until one of these nodes has run a handler's write",
    "raft_commands_refused": "these commands are refused until all nodes run the same code",
    "raft_commands_suspended": "these commands are suspended, because nodes' results differed",
    "raft_scripts_stopped": (
        "these scripts were stopped after they had written; check their keys, and send "
        "RAFT.REPAIR CLEAR"
    ),
    "raft_commands_isolated": "these commands have crashed or hung, and are tested before they run",
    "raft_migrations_failed": "the new release cannot take over",
    "raft_machines_waiting": "a node's own calls are refused until the cluster runs its release",
    "raft_calls_waiting": "these calls are refused until a migration ends",
    "raft_other_clusters": "despite -e, these nodes are separate clusters; the log says what to do",
    "raft_ids_claimed": "two nodes claim one id; stop the copy, and see the refused node's log",
    "raft_files_refused": "a node cannot reload these files; its log says why",
    "raft_slots_disputed": "restore a backup, because these slots have two owners or none",
}
DRILL: Final = "has --drill, so it runs no leader tasks or timers, and hands out no jobs"
UNCLAIMED: Final = "these machines have data, but no class in a node's program"
UNANSWERED: Final = "does not answer; check TLS, CLIENT PAUSE, maxclients, the login and its code"
MIXED_PROCESSORS: Final = "scripts may give different results, because the nodes' processors differ"
OUTSIDER: Final = "belongs to another cluster, and has other data"
STRANDED: Final = (
    "a group other than 0 has once run its own copy of these machines. Their data are kept until "
    "that group is removed, and `pyraft-fast state` shows them at a member without --group"
)
MISSING: Final = (
    "is expected, but has not joined yet; if that lasts, start every host with the same --groups, "
    "and see that group's log"
)
UNSAVED: Final = (
    "could not write its last snapshot, so its Raft log cannot shrink; fix the cause that it has "
    "logged, and send it BGSAVE"
)
TOLERANT_VOTERS: Final = 3  # the fewest that survive a failure
ASKED_AT_ONCE: Final = 32
CONNECT_SECONDS: Final = 0.5
REFRESH_SECONDS_MAX: Final = 2.0  # a node refreshes its view of its peers every second
POLL_SECONDS: Final = 0.05
Info = dict[str, str]


class Refusal(Info):
    """The empty answer of a member that is running, but does not let us in."""

    def __init__(self, problem: str) -> None:
        super().__init__()
        self.problem = problem


class Closed(Info):
    """The empty answer of a member without a password, which serves only its own host.

    That is no fault. As with a member behind a firewall, we go by what the others say of it.
    """


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    parser = tool_parser("status", "Show a cluster's members, leader, groups and machines.", EPILOG)
    where = f"{ADDRESS_HELP} {DEFAULT_HELP}"
    parser.add_argument("address", nargs="?", metavar="ADDRESS", help=where)
    parser.add_argument("--json", action="store_true", help="print JSON")
    add_client_flags(parser)
    args = parser.parse_args(argv)
    status = fetch(read_cluster(args.address, args), is_guessed=args.address is None)
    shown = [json.dumps(status, indent=2)] if args.json else lines(status)
    out.writelines(f"{line}\n" for line in shown)
    return EXIT_STATUS[status["health"]]


def fetch(named: ParsedAddresses, is_guessed: bool = False) -> dict[str, Any]:
    """Ask a node, and then its leader, which alone knows the lags. Raises RaftException.

    If the list `is_guessed`, an address at which nothing answers is not a missing node.
    """
    member, text = ask_any(named, *INFO)
    info = _parse(text)
    if "raft_role" not in info:
        raise RaftException(f"the server at {member} is not a pyraft-fast node")

    # The leader's view of its peers can be a second old. We keep every node's own answer, or else
    # the problems of one that has just restarted would be hidden behind "down".
    later = named.members[named.members.index(member) + 1 :]
    listed = {info.get("raft_node_addr", str(member)): info}
    listed |= _raft_infos(named, [*map(str, later)])
    if info["raft_ready"] != "1":  # it may take its peers for down
        listed |= _peer_infos(named, max(listed.values(), key=_standing))
    for other in listed:  # a node that is cut off, removed or stuck cannot speak for the others
        if _standing(listed[other]) > _standing(info):
            member = read_member(other)
            info = _parse(ask(named, member, *INFO))
    if info["raft_leader_addr"] and info["raft_role"] != "leader":
        with contextlib.suppress(RaftException):  # it may be out of our reach
            leader = parse_address(info["raft_leader_addr"])
            theirs = _parse(ask(named, leader, *INFO))
            if theirs.get("raft_cluster_id") == info["raft_cluster_id"]:
                member, info = leader, theirs
    info = _refreshed(named, member, info)
    groups = _groups(named, member) if info.get("cluster_enabled") == "1" else []
    status = summarize(info, str(member), groups)
    status["migrations"] = info.get("raft_migrations", "")
    status["transfers"] = info.get("raft_transfers", "")
    # Each node has its own memory and disk, so only it can say whether it takes writes.
    own = [
        member["address"]
        for member in status["members"]
        if member["state"] != "down" or listed.get(member["address"])  # it may be cut off
    ]
    parts = [own, *(group["members"] for group in groups)]
    me = info.get("raft_node_addr", str(member))
    others = [*{address for part in parts for address in part} - {me, *listed}]
    infos = listed | _raft_infos(named, others) | {me: info}
    strangers = [address for group in groups for address in _strangers(group, infos)]
    own_infos = infos | {address: Info() for address in strangers}
    for group in groups:  # the other groups know only who is ready
        group["down"] = [address for address in group["down"] if not own_infos[address]]
    for part in parts:
        add_problems(status, {address: infos[address] for address in part if infos[address]})
    _add_resilience(status, own_infos)
    status["upgrade"] = _upgrade_delays([me, *own], groups, own_infos)
    status["history"] = None if groups else longest_reach(infos[address] for address in own)
    given = {*map(str, named.members)}
    for one in status["members"]:
        address = one["address"]
        _correct(status, one, infos.get(address, {}), address in given, info["raft_ready"] != "1")

    # The members of other groups are in other Raft clusters, but they are no outsiders.
    grouped = {address for group in groups for address in group["members"]}
    expected = [] if is_guessed else [one for one in named.members if str(one) not in grouped]
    listed = {at: one for at, one in listed.items() if one.get("raft_node_addr", at) not in grouped}
    outsiders = [f"{address} {OUTSIDER}" for address in strangers]
    for problem in (*outsiders, *_outsiders(expected, listed, member, info)):
        status["problems"].append(problem)
        status["health"] = status["health"].replace("healthy", "degraded")
    return status


def _upgrade_delays(
    own: list[str], groups: list[dict[str, Any]], infos: dict[str, Info]
) -> list[str]:
    """Say what the rise of the level waits for in each group. Older releases do not tell."""

    def delay(addresses: list[str]) -> str:
        told = (infos[address].get("raft_level_delay") for address in addresses)
        return next(filter(None, told), "")

    if not groups:
        return [text] if (text := delay(own)) else []
    delays = {group["group"]: delay(group["members"]) for group in groups}
    return [f"in group {number}, {text}" for number, text in delays.items() if text]


def _strangers(group: dict[str, Any], infos: dict[str, Info]) -> list[str]:
    """The addresses of a group's members at which a node of another Raft cluster answers."""
    ids = {at: infos[at]["raft_cluster_id"] for at in group["members"] if _standing(infos[at])[1]}
    # The leader is listed first, and so wins a tie.
    own_id = max(ids.values(), key=[*ids.values()].count, default="")
    return [address for address, cluster in ids.items() if cluster != own_id]


def _add_resilience(status: dict[str, Any], infos: dict[str, Info]) -> None:
    """Add each group's voters, and how many of them may fail. Both are None if it does not answer.

    A cluster is only as safe as its weakest group. One node for each group is a valid choice. But
    if one group has three voters and another has two, some host was probably left out.
    """
    groups = status["groups"]
    for group in groups:
        members = [infos[address] for address in group["members"] if infos[address]]
        group["voters"], group["spare"] = _count_voters(members)

    counted = [group for group in groups if group["voters"]]
    most = max((group["voters"] for group in counted), default=0)
    for group in counted:
        number, voters = group["group"], group["voters"]
        if voters >= voters_needed(min(most, TOLERANT_VOTERS)):
            continue
        text = f"group {number} has {voters} voter{'s' * (voters > 1)}, while another has {most}"
        if group["slots"] or number == FIRST:
            problem = f"{text}, so it survives no failure; add nodes, or check their --groups"
            status["health"] = status["health"].replace("healthy", "degraded")
        else:  # a rolling restart that adds groups waits for health after each host
            problem = f"{text}; add nodes to it before it gets slots"
        status["problems"].append(problem)


def _count_voters(members: list[Info]) -> tuple[int | None, int | None]:
    """From its members' INFO, count a group's voters, and the ready ones beyond a majority."""
    if not members:
        return None, None
    view = max(members, key=lambda info: (_standing(info), info["raft_role"] == "leader"))
    # A member's own answer is newer than what the leader has heard from it.
    peers = (_member(peer, "") for peer in _listed(view, "raft_peer"))
    is_ready = {peer["id"]: peer["state"] == "ready" for peer in peers}
    is_ready |= {info["raft_node_id"]: info["raft_ready"] == "1" for info in members}
    voters = [nid for nid in view["raft_voters"].split(",") if nid]
    ready_count = sum(is_ready.get(nid, False) for nid in voters)
    return len(voters), max(0, ready_count - (len(voters) // 2 + 1))


def _refreshed(named: ParsedAddresses, member: Address, info: Info) -> Info:
    """Ask `member` again while it doubts a peer that says it is ready, and return its last INFO.

    A rollout restarts a node, waits for its /readyz, and runs `status` before the next restart. The
    leader may then list that node as down for another second. We cannot just believe the node,
    because it may hear a leader that does not hear it. So the leader keeps the last word.
    """
    # Wait only briefly for their answers, since these peers may really be down or frozen.
    answers = _raft_infos(named, [*_doubted(info)], timeout_seconds=CONNECT_SECONDS)
    ready = {address for address, own in answers.items() if own.get("raft_ready") == "1"}
    deadline = time.monotonic() + REFRESH_SECONDS_MAX
    with contextlib.suppress(RaftException):  # its earlier answer is then the best that we have
        while ready & _doubted(info) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            info = _parse(ask(named, member, *INFO))
    return info


def _doubted(info: Info) -> set[str]:
    """The addresses of the peers that a node lists as down or not ready."""
    peers = (_member(peer, info["raft_leader_id"]) for peer in _listed(info, "raft_peer"))
    return {peer["address"] for peer in peers if peer["state"] != "ready"}


def _outsiders(
    expected: Sequence[Address], listed: dict[str, Info], member: Address, info: Info
) -> Iterator[str]:
    """Listed nodes outside the cluster of `member`, which may have lost its files and be new."""
    for other, theirs in listed.items():
        if _standing(theirs)[1] and theirs["raft_cluster_id"] != info["raft_cluster_id"]:
            yield f"{other} {OUTSIDER}"
    is_alone = info["raft_role"] == "leader" and not any(_listed(info, "raft_peer"))
    for other in map(str, expected):
        if is_alone and other != str(member) and not listed.get(other):
            yield f"{other} does not answer, and is no member: {member} is a cluster of its own"


def _correct(
    status: dict[str, Any], member: dict[str, Any], own: Info, is_given: bool, is_stale: bool
) -> None:
    """Correct a member by its `own` answer. The view of a node that is not ready `is_stale`."""
    address = member["address"]
    if own:
        fails_probe = own.get("raft_ready") == "0" or own.get("raft_machines_refused")
        member["state"] = "not ready" if fails_probe else member["state"]
    elif isinstance(own, Refusal):
        status["problems"].append(own.problem)
        status["health"] = status["health"].replace("healthy", "degraded")
    elif isinstance(own, Closed):
        if member["state"] != "ready":
            status["problems"].append(f"{address} serves only its own host; run `status` there")
    elif member["state"] != "down" and is_stale and is_given and not _is_in_reach(address):
        member["state"] = "down"
    elif member["state"] == "not ready":
        status["problems"].append(f"{address} does not answer; see its /readyz and its log")
    elif member["state"] == "ready" and (is_given or _is_in_reach(address)):
        status["problems"].append(f"{address} {UNANSWERED}")
        status["health"] = status["health"].replace("healthy", "degraded")


def _is_in_reach(address: str) -> bool:
    """A member that was not listed may be behind a firewall, and then says nothing by silence."""
    try:
        socket.create_connection(parse_address(address), CONNECT_SECONDS).close()
    except OSError:
        return False
    return True


def _standing(info: Info) -> tuple[bool, bool]:
    """A node that is ready knows most, and one that has not joined a cluster knows nothing."""
    return info.get("raft_ready") == "1", bool(info.get("raft_cluster_id", "").strip("0"))


def _raft_infos(
    named: ParsedAddresses, addresses: list[str], timeout_seconds: float = ANSWER_SECONDS
) -> dict[str, Info]:
    """Ask some members at once. The answer of one that is out of our reach is empty."""

    def ask_one(address: str) -> Info:
        try:
            member = read_member(address)
            return _parse(ask(named, member, *RAFT_INFO, timeout_seconds=timeout_seconds))
        except Loading as error:  # it does not know the users yet
            return Refusal(str(error))
        except (NoAuth, WrongPass) as error:
            return Refusal(f"{address} is running, but cannot be asked: {error}")
        except Denied:
            return Closed()
        except RaftException as error:
            if isinstance(error.__context__, SSLError):
                return Refusal(f"{address} is running, but cannot be asked: {error.__context__}")
            return {}

    with ThreadPoolExecutor(ASKED_AT_ONCE) as pool:
        return dict(zip(addresses, pool.map(ask_one, addresses), strict=True))


def _peer_infos(named: ParsedAddresses, info: Info) -> dict[str, Info]:
    """Ask a node's peers, and keep the answers of those that are in its cluster."""
    found = _raft_infos(named, [peer["addr"] for peer in _listed(info, "raft_peer")])
    cluster = info["raft_cluster_id"]
    return {at: theirs for at, theirs in found.items() if theirs.get("raft_cluster_id") == cluster}


def add_problems(status: dict[str, Any], infos: dict[str, Info]) -> None:
    """Add what keeps the members of one group, given by address, from taking writes."""
    refusing = {at: why for at, info in infos.items() if (why := info.get("raft_writes_refused"))}
    problems = [  # a node with a full disk still passes writes on, and they end UNCERTAIN
        f"{address} {'cannot answer' if 'disk' in why else 'refuses'} writes: {why}"
        for address, why in refusing.items()
    ]
    for address, member in infos.items():
        if why := member.get("raft_unready"):
            problems.append(f"{address} is not ready: {why}")
        if why := member.get("raft_machines_refused"):
            problems.append(f"the program of {address} does not fit the data: {why}")
        if member.get("raft_last_snapshot_failed") == "1":
            problems.append(f"{address} {UNSAVED}")
        problems += [f"{text}: {member[key]}" for key, text in PROBLEMS.items() if member.get(key)]
        if faults := member.get("raft_values_unstorable"):
            problems.append(f"these values {FAULT_ADVICE}: {faults}")
        if int(member.get("raft_repairs_uncleared") or 0):
            repair = member.get("raft_last_repair", "")
            problems.append(f"data were repaired: {repair}; check them, and send RAFT.REPAIR CLEAR")
    # Members count at different moments, and some may lack the machine. One per field is enough.
    timers = {
        counts["field"]: counts
        for info in infos.values()
        for counts in _listed(info, "raft_timers")
    }
    problems += [problem for timer in timers.values() for problem in _timer_problems(timer)]
    # A mix leaves the cluster healthy, or else a move from host to host could not wait for health.
    kinds = [info.get("raft_processors", "") for info in infos.values()]
    warnings = [f"{MIXED_PROCESSORS}: {listed}" for listed in kinds if "," in listed]
    unclaimed = (info.get("raft_machines_unclaimed") for info in infos.values())
    warnings += [f"{UNCLAIMED}: {names}" for names in unclaimed if names]
    stranded = (info.get("raft_machines_stranded") for info in infos.values())
    warnings += [f"{STRANDED}: {machines}" for machines in stranded if machines]
    # This is only a warning, because a rolling restart that adds groups waits for health too.
    missing = ",".join(info.get("raft_groups_missing", "") for info in infos.values())
    warnings += [f"group {number} {MISSING}" for number in missing.split(",") if number]
    warnings += [f"{at} {DRILL}" for at, info in infos.items() if info.get("raft_drill") == "1"]
    status["problems"] = [*dict.fromkeys([*status["problems"], *problems, *warnings])]
    is_loading = {info.get("raft_replaying") for info in infos.values()} == {"1"}
    # A member that is ready may be out of our reach.
    is_loading = is_loading and all(member["state"] != "ready" for member in status["members"])
    if is_loading or (refusing and len(refusing) == len(infos)) or _needs_stuck(infos):
        status["health"] = "unavailable"
    elif problems and status["health"] == "healthy":
        status["health"] = "degraded"


def _needs_stuck(infos: dict[str, Info]) -> bool:
    """Whether the voters that are up lack a majority without those whose disks take nothing."""
    leaders = (info for info in infos.values() if info.get("raft_role") == "leader")
    if any(info.get("raft_unready") == NOT_STORED for info in leaders):
        return True
    stuck = [info for info in infos.values() if info.get("raft_unready") in (DISK_STUCK, DISK_FULL)]
    if not stuck:
        return False
    voters = {*stuck[0]["raft_voters"].split(",")}
    up = {peer["nid"] for peer in _listed(stuck[0], "raft_peer") if peer.get("up") == "True"}
    return 2 * len(voters & up - {info["raft_node_id"] for info in stuck}) <= len(voters)


def _timer_problems(counts: Info) -> Iterator[str]:
    field = counts["field"]
    if counts["all_held"] == "1":
        yield "all timers are held; RAFT.TIMER RELEASE lets them run"
    for kind in ("failing",) if counts["all_held"] == "1" else ("failing", "held"):
        if count := int(counts[kind]):
            timers = "1 timer is" if count == 1 else f"{count:,} timers are"
            yield f"{timers} {kind}; see RAFT.TIMERS {field} {kind.upper()}"


def _parse(text: str) -> Info:
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)


def _listed(info: Info, prefix: str) -> Iterator[Info]:
    """Parse the numbered lines of INFO, such as `db0:keys=3,expires=0`."""
    for name, text in info.items():
        if name.startswith(prefix) and name[len(prefix) :].isdigit():
            yield dict(part.split("=", 1) for part in text.split(",") if "=" in part)


def _groups(named: ParsedAddresses, member: Address) -> list[dict[str, Any]]:
    """Describe the groups, or none while this one has not joined the cluster."""
    try:
        flat = ask(named, member, "RAFT.GROUPS")
        groups = [dict(zip(one[::2], one[1::2], strict=True)) for one in flat]
        if any("down" not in group for group in groups):  # a node of 0.12, during an upgrade
            _add_down(groups, ask(named, member, "CLUSTER", "NODES"))
    except ClusterDown, Loading:
        return []
    return [*map(_group, groups)]


def _add_down(groups: list[dict[str, Any]], nodes: str) -> None:
    rows = map(str.split, nodes.splitlines())
    failed = {row[1].partition("@")[0] for row in rows if "fail" in row[2].split(",")}
    bare = str.maketrans("", "", "[]")  # CLUSTER NODES writes IPv6 addresses without brackets
    for group in groups:
        group["down"] = [at for at in group["addresses"] if at.translate(bare) in failed]


def _group(group: dict[str, Any]) -> dict[str, Any]:
    addresses = group["addresses"]
    return {
        "group": group["group"],
        "leader": addresses[0] if group["is_up"] else None,
        "slots": sum(last - first + 1 for first, last in group["slots"]),
        "members": addresses,
        "down": group["down"],
    }


def summarize(info: Info, address: str, groups: list[dict[str, Any]]) -> dict[str, Any]:
    """Build what `--json` prints from the INFO of the node at `address`."""
    leader = info["raft_leader_id"]
    me = {
        "id": info["raft_node_id"],
        "address": info.get("raft_node_addr", address),
        "role": info["raft_role"],
        "state": "ready" if info["raft_ready"] == "1" else "not ready",
        "lag": 0 if info["raft_role"] == "leader" else None,
    }
    members = [me, *(_member(peer, leader) for peer in _listed(info, "raft_peer"))]
    members.sort(key=lambda member: (len(str(member["id"])), member["id"]))
    voters = info["raft_voters"].split(",")
    up = [member for member in members if member["id"] in voters and member["state"] != "down"]
    has_leader = any(member["id"] == leader for member in up) and 2 * len(up) > len(voters)
    if not has_leader or any(group["slots"] and not group["leader"] for group in groups):
        health = "unavailable"
    elif any(member["state"] != "ready" for member in members) or any(
        group["down"] or not group["leader"] for group in groups
    ):
        health = "degraded"
    else:
        health = "healthy"
    return {
        "health": health,
        "problems": [],
        "leader": leader if has_leader else None,
        "term": int(info["raft_term"] or 0),
        "keys": sum(int(db["keys"]) for db in _listed(info, "db")),
        "members": members,
        "groups": groups,
        "machines": [_machine(machine) for machine in _listed(info, "raft_machine")],
    }


def _machine(info: Info) -> dict[str, Any]:
    return {"name": info["name"], "version": int(info["version"]), "items": int(info["items"])}


def _member(peer: Info, leader: str) -> dict[str, Any]:
    role = {"voter": "follower"}.get(peer["role"], peer["role"])
    state = "ready" if peer.get("ready") == "True" else "not ready"
    if peer.get("up") == "False" or int(peer.get("contact_ms", 0)) > DOWN_MS:
        state = "down"
    return {
        "id": peer["nid"],
        "address": peer["addr"],
        "role": "leader" if peer["nid"] == leader else role,
        "state": state,
        "lag": int(peer["lag"]) if "lag" in peer else None,
    }


def lines(status: dict[str, Any]) -> Iterator[str]:
    """Format the result of `fetch`."""
    leader = f"node {status['leader']} leads" if status["leader"] else "no leader"
    keys = f"{status['keys']:,} key" + ("" if status["keys"] == 1 else "s")
    if items := sum(machine["items"] for machine in status["machines"]):
        keys += f", {items:,} item" + ("" if items == 1 else "s") + " of machines"
    scope = " in this group" if status["groups"] else ""
    yield f"{status['health']}: {leader} in term {status['term']}, {keys}{scope}"
    yield from (f"  {printable(problem)}" for problem in status["problems"])
    yield from (f"  {printable(delay)}" for delay in status.get("upgrade", ()))
    for work in ("migrations", "transfers"):
        if status.get(work):
            yield f"  in progress: {printable(status[work])}"
    members = [
        [
            member["id"],
            member["address"],
            "-" if member["state"] == "down" else member["role"],
            member["state"],
            member["lag"],
        ]
        for member in status["members"]
    ]
    yield from _table("NODE ADDRESS ROLE STATE LAG", members)
    groups = [
        [
            row["group"],
            row["leader"],
            row["slots"],
            len(row["members"]),
            row["spare"],
            ",".join(row["down"]),
        ]
        for row in status["groups"]
    ]
    yield from _table("GROUP LEADER SLOTS MEMBERS SPARE DOWN", groups)
    machines = [[row["name"], row["version"] or None, row["items"]] for row in status["machines"]]
    yield from _table("MACHINE VERSION ITEMS", machines)
    if status.get("history"):
        yield ""
        yield describe_reach(status["history"])


def _table(titles: str, rows: list[list[Any]]) -> Iterator[str]:
    if not rows:
        return
    cells = [titles.split(), *([_cell(value) for value in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    yield ""
    for row in cells:
        yield "  ".join(map(str.ljust, row, widths)).rstrip()


def _cell(value: object) -> str:
    return f"{value:,}" if isinstance(value, int) else str(value or "-")
