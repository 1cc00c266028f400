"""SENTINEL: every node answers as a Sentinel would, so that Sentinel clients find the leader.

The cluster appears as one master with replicas, and every member also appears as a Sentinel. This
module only reports; Raft holds the elections. `_server.clients.features.sentinel_events` notifies
clients of a new leader.

We stop naming a leader as soon as its link is down, even before an election. That is exactly when
clients ask, and some would keep trying a dead master forever.
"""

from typing import Any, Final

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._base.limits import DOWN_MS
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.info import NodeInfo, is_down, split_addr
from pyraft_fast._commands.admin.shared_settings import SENTINEL_CLIENTS, has_sentinel_clients
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.documentation import INDIRECT
from pyraft_fast._store.words import Words, arity_error, integer, option
from pyraft_fast.errors import CommandError, NoQuorum, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import NIL_ARRAY, Map, NilArray, Status

COMMANDS: Final = Commands("server")

HELP: Final = (
    "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CKQUORUM <master-name>",
    "    Check whether a majority of nodes answers.",
    "FAILOVER <master-name>",
    "    Hand leadership to another node.",
    "GET-MASTER-ADDR-BY-NAME <master-name>",
    "    Return the ip and port number of the leader.",
    "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
    "    Check if the master specified by ip:port is down from this node's point of view.",
    "MASTER <master-name>",
    "    Show the state and info of the leader.",
    "MASTERS",
    "    The same in a list.",
    "MYID",
    "    Return the ID of this node.",
    "PENDING-SCRIPTS",
    "    Return nothing: there are no scripts.",
    "REPLICAS <master-name>",
    "    Show a list of the other nodes and their state.",
    "SENTINELS <master-name>",
    "    Show a list of the nodes to ask beside this one.",
    "HELP",
    "    Prints this help.",
)

Member = dict[str, Any]


def _others(info: NodeInfo, nid: str) -> list[Member]:
    return [member for member in info.get("members", []) if member["nid"] != nid]


def _leader(info: NodeInfo) -> Member | None:
    """The leader's member record, or None if this node knows no leader."""
    nid, addr = info.get("leader_nid"), info.get("leader_addr")
    if not nid or not addr:
        return None
    members: list[Member] = info.get("members", [])
    known = next((member for member in members if member["nid"] == nid), {})
    return {**known, "nid": nid, "addr": addr}


def _instance(info: NodeInfo, member: Member, name: str, flag: str) -> dict[str, str]:
    """The fields that masters, replicas and Sentinels have in common."""
    host, port = split_addr(member["addr"])
    silent_ms = max(0, int(member.get("contact_ms", 0)))
    return {
        "name": name,
        "ip": host,
        "port": str(port),
        "runid": node_id(member["nid"]),
        "flags": f"s_down,{flag},disconnected" if is_down(info, member) else flag,
        "link-pending-commands": "0",
        "link-refcount": "1",
        "last-ping-sent": "0",
        "last-ok-ping-reply": str(silent_ms),
        "last-ping-reply": str(silent_ms),
        "down-after-milliseconds": str(DOWN_MS),
    }


def _master(node: AdminHost, info: NodeInfo) -> Map:
    leader = _leader(info)
    name = node.settings.sentinel_name
    # Without a leader, clients should retry or ask another node.
    shown = leader or {"nid": info.get("nid", ""), "addr": info.get("addr", "")}
    found = _instance(info, shown, name, "master")
    if leader is None:
        found["flags"] = "s_down,o_down,master,disconnected"
    voters = info.get("voters") or [shown["nid"]]
    return Map(
        found
        | {
            "info-refresh": "0",
            "role-reported": "master",
            "role-reported-time": "0",
            "config-epoch": str(info.get("term", 0)),
            "num-slaves": str(len(_others(info, shown["nid"]))),
            "num-other-sentinels": str(len(_others(info, info.get("nid", "")))),
            "quorum": str(len(voters) // 2 + 1),
            "failover-timeout": "180000",
            "parallel-syncs": "1",
        }
    )


def _masters(node: AdminHost, info: NodeInfo, words: Words) -> list[Map]:
    return [_master(node, info)]


def _one_master(node: AdminHost, info: NodeInfo, words: Words) -> Map:
    _check_name(node, words)
    return _master(node, info)


def _check_name(node: AdminHost, words: Words) -> None:
    if str(words[2]) != node.settings.sentinel_name:
        raise CommandError("No such master with that name")


def _address(node: AdminHost, info: NodeInfo, words: Words) -> list[str] | NilArray:
    leader = _leader(info)
    if leader is None or str(words[2]) != node.settings.sentinel_name:
        return NIL_ARRAY
    host, port = split_addr(leader["addr"])
    return [host, str(port)]


def _replicas(node: AdminHost, info: NodeInfo, words: Words) -> list[Map]:
    _check_name(node, words)
    leader = _leader(info) or {"nid": "", "addr": ""}
    host, port = split_addr(leader["addr"])
    leaderless_ms = 1000 * max(0, info.get("leaderless_seconds", 0))
    found = []
    for member in _others(info, leader["nid"]):
        shown = _instance(info, member, member["addr"], "slave")
        is_own = member["nid"] == info.get("nid")
        if info.get("unready") if is_own else not member.get("ready", True):
            shown["flags"] = "s_down,slave,disconnected"  # so that clients read elsewhere
        shown |= {
            "info-refresh": "0",
            "role-reported": "slave",
            "role-reported-time": "0",
            "master-link-down-time": str(0 if leader["nid"] else leaderless_ms),
            "master-link-status": "ok" if leader["nid"] else "err",
            "master-host": host or "?",
            "master-port": str(port),
            "slave-priority": "100",
            "slave-repl-offset": str(member.get("match", info.get("index", 0))),
            "replica-announced": "1",
        }
        found.append(Map(shown))
    return found


def _sentinels(node: AdminHost, info: NodeInfo, words: Words) -> list[Map]:
    _check_name(node, words)
    found = []
    for member in _others(info, info.get("nid", "")):
        shown = _instance(info, member, node_id(member["nid"]), "sentinel")
        shown |= {"last-hello-message": "0", "voted-leader": "?", "voted-leader-epoch": "0"}
        found.append(Map(shown))
    return found


def _check_quorum(node: AdminHost, info: NodeInfo, words: Words) -> Status:
    _check_name(node, words)
    voters = [
        member for member in info.get("members", []) if member["nid"] in info.get("voters", [])
    ]
    usable = sum(not is_down(info, voter) for voter in voters)
    if usable <= len(voters) // 2:
        raise NoQuorum(
            f"{usable} usable Sentinels. Not enough available Sentinels to reach the majority and "
            "authorize a failover"
        )
    return Status(f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached")


def _is_down_by_address(node: AdminHost, info: NodeInfo, words: Words) -> list[int | str]:
    """Answer the query that Sentinels send each other. We never grant a vote."""
    port = integer(words[3])
    integer(words[4])
    leader = _leader(info)
    is_leader = leader is not None and split_addr(leader["addr"]) == (str(words[2]), port)
    return [int(is_leader and leader is not None and is_down(info, leader)), "*", 0]


def _fail_over(node: AdminHost, info: NodeInfo, words: Words) -> Future:
    _check_name(node, words)
    return node.request_transfer("")


SUBCOMMANDS: Final = (
    sub("CKQUORUM name", "Tells whether a leader could be elected.", _check_quorum),
    sub("FAILOVER name", "Makes another node the leader.", _fail_over),
    sub("GET-MASTER-ADDR-BY-NAME name", "Returns the leader's address.", _address),
    sub("HELP", "Lists the subcommands.", lambda *_: [Status(line) for line in HELP]),
    sub("IS-MASTER-DOWN-BY-ADDR ip port epoch runid", "Tests a node.", _is_down_by_address),
    sub("MASTER name", "Describes the leader.", _one_master),
    sub("MASTERS", "Describes the leader, in a list.", _masters, inline=True),
    sub("MYID", "Returns this node's id.", lambda node, *_: node_id(node.nid)),
    sub("PENDING-SCRIPTS", "Returns an empty list.", lambda *_: []),
    sub("REPLICAS name", "Describes the followers.", _replicas),
    sub("SENTINELS name", "Describes the other nodes.", _sentinels),
    sub("SLAVES name", "Describes the followers.", _replicas),
)  # fmt: skip
LOOKUPS: Final = ("GET-MASTER-ADDR-BY-NAME", "MASTER", "MASTERS")  # how clients find the leader
# The remaining subcommands manage settings that we keep elsewhere or do not have.
ELSEWHERE: Final = (
    "CONFIG", "DEBUG", "FLUSHCONFIG", "INFO-CACHE", "MONITOR", "REMOVE", "RESET", "SET",
    "SIMULATE-FAILURE",
)  # fmt: skip


@COMMANDS.local(
    "SENTINEL [subcommand] [argument ...]",
    "2.8.4",
    "Tells Sentinel clients which node is the leader.",
    acl=ADMIN,
    complexity=INDIRECT,
    leaderless=True,
    subcommands=SUBCOMMANDS,
)
def do_sentinel(node: AdminHost, words: Words) -> Future:
    if len(words) < 2:
        raise arity_error("sentinel")
    name = option(words[1])
    if name in ELSEWHERE:
        raise CommandError(
            f"SENTINEL {name} does not exist here: the cluster manages its own members; see "
            "RAFT HELP and CONFIG"
        )
    function = COMMANDS["sentinel"].subcommand_in(words).function
    share = node.store.changes.share
    if name in LOOKUPS and share is not None and not has_sentinel_clients(node.store):
        share({SENTINEL_CLIENTS: "yes"})  # if this fails, the next lookup tries again
    answer = Future(words)

    def on_done(asked: Future) -> None:
        try:
            value = function(node, _news(node.engine.status.fetch_info(), asked.value), words)
        except RaftException as error:
            value = error
        if isinstance(value, Future):
            value.add_serving_callback(lambda done: answer.set(done.value))
        else:
            answer.set(value)

    node.engine.requests.status().add_serving_callback(on_done)
    return answer


def _news(info: NodeInfo, status: object) -> NodeInfo:
    """The node's INFO fields, updated with the leader that consensus knows right now, if any."""
    if not isinstance(status, dict):
        return {**info, "leader_nid": "", "leader_addr": ""}
    nid, addr = status.get("leader", ""), status.get("leader_addr", "")
    is_gone = any(peer["nid"] == nid and not peer["up"] for peer in status.get("peers", []))
    return {**info, "leader_nid": "" if is_gone else nid, "leader_addr": "" if is_gone else addr}
