"""CLUSTER shows the group as one shard, so that clients can discover every node.

The leader appears as the master of all 16384 slots, and the others as its replicas. Every node
accepts every command, so clients are free to ignore this.

With several groups, `_server.groups.commands` replaces the handlers of this module.
"""

from typing import Any, Final

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._base.limits import SLOTS
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.info import NodeInfo, is_down, is_removed, split_addr
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.spec import built_in, unbound
from pyraft_fast._native._routing import slot_of
from pyraft_fast._store.words import (
    Words,
    cited,
    integer,
    option,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status, Verbatim

COMMANDS: Final = Commands("cluster")

_PEER_PORT_STEP: Final = 1


def refuse_probe(library: str, user: User, words: Words) -> CommandError | None:
    """Return standalone Redis' error if a reply to CLUSTER NODES would mislead this client.

    StackExchange.Redis sends it on connecting. Unless it can also read the number of databases, any
    reply makes it assume a Redis Cluster, and it then rejects every database but 0.
    """
    if not library.startswith("SE.Redis") or option(words[1]) != "NODES":
        return None
    config = ["config", "get", "databases"]
    if user.denial(built_in(config), config) is None:
        return None
    return CommandError("This instance has cluster support disabled")


def _members(info: NodeInfo) -> list[dict[str, Any]]:
    """List the members with the master first: the leader, or this node if there is none."""
    members = list(info.get("members", []))
    if not members:
        members = [{"nid": info.get("nid", ""), "addr": info.get("addr", "")}]
    first = info.get("leader_nid") or info.get("nid")
    return sorted(members, key=lambda member: (member["nid"] != first, member["nid"]))


def _health(info: NodeInfo, member: dict[str, Any]) -> str:
    if is_down(info, member):
        return "fail"
    is_me = member["nid"] == info.get("nid")
    if is_me:
        is_loading = info.get("loading")
    else:
        is_loading = member.get("state") == "snapshot" or not member.get("ready", True)
    return "loading" if is_loading else "online"


def _slots(node: AdminHost, words: Words) -> list[list[object]]:
    info = node.engine.status.fetch_info()
    master, *replicas = _members(info)
    nodes = []
    for member in (
        master,
        *(replica for replica in replicas if _health(info, replica) == "online"),
    ):
        host, port = split_addr(member["addr"])
        nodes.append([host, port, node_id(member["nid"]), Map({})])
    return [[0, SLOTS - 1, *nodes]]


def _shards(node: AdminHost, words: Words) -> list[Map]:
    info = node.engine.status.fetch_info()
    nodes = []
    for at, member in enumerate(_members(info)):
        host, port = split_addr(member["addr"])
        nodes.append(
            Map(
                {
                    "id": node_id(member["nid"]),
                    "port": port,
                    "ip": host,
                    "endpoint": host,
                    "role": "replica" if at else "master",
                    "replication-offset": int(member.get("match", info.get("index", 0)) or 0),
                    "health": _health(info, member),
                }
            )
        )
    return [Map({"slots": [0, SLOTS - 1], "nodes": nodes})]


def _nodes(node: AdminHost, words: Words) -> Verbatim:
    info = node.engine.status.fetch_info()
    members = _members(info)
    master = node_id(members[0]["nid"])
    lines = []
    for at, member in enumerate(members):
        host, port = split_addr(member["addr"])
        flags = "slave" if at else "master"
        if member["nid"] == info.get("nid"):
            flags = f"myself,{flags}"
        link = "connected"
        if is_down(info, member):
            flags, link = f"{flags},fail", "disconnected"
        own, parent = node_id(member["nid"]), master if at else "-"
        line = f"{own} {host}:{port}@{port + _PEER_PORT_STEP} {flags} {parent} 0 0 "
        lines.append(f"{line}{info.get('term', 0)} {link}" + ("" if at else " 0-16383"))
    if is_removed(info):
        host, port = split_addr(info.get("addr", ""))
        line = f"{node_id(info['nid'])} {host}:{port}@{port + _PEER_PORT_STEP}"
        lines.append(f"{line} myself,slave,fail - 0 0 {info.get('term', 0)} disconnected")
    return Verbatim("\n".join(lines) + "\n")


def replicas_in(nodes: str, master: str) -> list[str]:
    """CLUSTER REPLICAS, from the text of CLUSTER NODES."""
    lines = {line.split()[0]: line for line in nodes.splitlines()}
    if master not in lines:
        raise CommandError(f"Unknown node {cited(master):.128}")
    if "master" not in lines[master].split()[2]:
        raise CommandError("The specified node is not a master")
    return [line for line in lines.values() if line.split()[3] == master]


def _replicas(node: AdminHost, words: Words) -> list[str]:
    return replicas_in(_nodes(node, words), str(words[2]))


def _info(node: AdminHost, words: Words) -> Verbatim:
    info = node.engine.status.fetch_info()
    state = "ok" if info.get("leader_nid") else "fail"
    return Verbatim(
        f"cluster_enabled:0\r\ncluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\n"
        f"cluster_slots_ok:{SLOTS}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
        f"cluster_known_nodes:{len(_members(info))}\r\ncluster_size:1\r\n"
        f"cluster_current_epoch:{info.get('term', 0)}\r\n"
        f"cluster_my_epoch:{info.get('term', 0)}\r\n"
        f"cluster_my_role:{info.get('role', '')}\r\n"
    )


def _myid(node: AdminHost, words: Words) -> str:
    return node_id(node.nid)


def _keyslot(node: AdminHost, words: Words) -> int:
    return slot_of(words[2])


def _count_keys(node: AdminHost, words: Words) -> int:
    slot = integer(words[2])
    if not 0 <= slot < SLOTS:
        raise CommandError("Invalid slot")
    return sum(slot_of(key) == slot for key in node.store.live_keys())


def _help(node: AdminHost, words: Words) -> list[Status]:
    specs = COMMANDS["cluster"].subcommands.items()
    return [
        Status(f"CLUSTER {name.upper()}") for name, spec in specs if spec.function is not unbound
    ]


SUBCOMMANDS: Final = (
    sub("SLOTS", "Lists slot ranges with their nodes.", _slots),
    sub("SHARDS", "Lists groups with their slots and nodes.", _shards),
    sub("NODES", "Describes each node in a line.", _nodes),
    sub("REPLICAS node-id", "Lists the followers of a leader.", _replicas, acl=ADMIN),
    sub("SLAVES node-id", "Lists the followers of a leader.", _replicas, acl=ADMIN),
    sub("INFO", "Returns the state of the cluster.", _info),
    sub("MYID", "Returns this node's id.", _myid),
    sub("KEYSLOT name", "Returns the slot of a key.", _keyslot),
    sub("COUNTKEYSINSLOT slot", "Counts the keys of a slot.", _count_keys),
    sub("HELP", "Lists the subcommands.", _help),
    # Only a cluster of several groups has the rest; see `_server.groups.commands`.
    sub("GETKEYSINSLOT slot count", "Lists the keys of a slot.", lists_names=True),
    sub("MIGRATESLOTS [argument ...]", "Moves slots to another group.", acl=ADMIN),
    sub("GETSLOTMIGRATIONS", "Lists recent moves of slots.", acl=ADMIN),
    sub("CANCELSLOTMIGRATIONS", "Cancels this group's moves.", acl=ADMIN),
    sub("FORGET node-id", "Removes a group that has no slots.", acl=ADMIN),
    sub("UNGROUP", "Makes the only group a plain cluster again.", acl=ADMIN),
)  # fmt: skip


@COMMANDS.local(
    "CLUSTER subcommand [argument ...]",
    "3.0.0",
    "The group as one Redis Cluster shard.",
    acl="",
    leaderless=True,
    inline=True,
    subcommands=SUBCOMMANDS,
)
def do_cluster(node: AdminHost, words: Words) -> object:
    return COMMANDS["cluster"].subcommand_in(words).function(node, words)


@COMMANDS.local(
    "ASKING", "3.0.0", "Accepted in a cluster of several groups.", fast=True, acl="connection"
)
@COMMANDS.local(
    "RAFT.GROUPS", "0.3.0", "Lists the groups with their nodes and slots.", acl="connection"
)
def do_without_groups(node: AdminHost, words: Words) -> None:
    raise CommandError("This instance has cluster support disabled")
