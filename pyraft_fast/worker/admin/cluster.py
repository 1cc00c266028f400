"""CLUSTER shows the group as one shard, so that clients can discover every node.

The leader appears as the master of all 16384 slots, and the others as its replicas. Every node
accepts every command, so clients are free to ignore this.

With several groups, `sharding.commands` replaces the handlers of this module.
"""

from __future__ import annotations

import hashlib
from typing import Any, Final

from pyraft_fast._routing import slot_of
from pyraft_fast.errors import CommandError
from pyraft_fast.limits import SLOTS
from pyraft_fast.protocol.replies import Map, Status, Verbatim
from pyraft_fast.worker.acl.categories import ours
from pyraft_fast.worker.acl.user import User
from pyraft_fast.worker.admin.info import Facts, is_down, is_removed, split_addr
from pyraft_fast.worker.records import Commands
from pyraft_fast.worker.words import (
    Words,
    arity_error,
    cited,
    integer,
    option,
    raw,
    subcommand_error,
)

COMMANDS: Final = Commands("cluster")

_PEER_PORT_STEP: Final = 1


def node_id(nid: str) -> str:
    """The 40 hex digits by which CLUSTER names a node."""
    return hashlib.sha1(raw(str(nid)), usedforsecurity=False).hexdigest()


def refuse_probe(library: str, user: User, words: Words) -> CommandError | None:
    """Return standalone Redis' error if a reply to CLUSTER NODES would mislead this client.

    StackExchange.Redis sends it on connecting. Unless it can also read the number of databases, any
    reply makes it assume a Redis Cluster, and it then rejects every database but 0.
    """
    if not library.startswith("SE.Redis") or option(words[1]) != "NODES":
        return None
    config = ["config", "get", "databases"]
    if user.denial(ours(config), config) is None:
        return None
    return CommandError("This instance has cluster support disabled")


def _members(facts: Facts) -> list[dict[str, Any]]:
    """List the members with the master first: the leader, or this node if there is none."""
    members = list(facts.get("members", []))
    if not members:
        members = [{"nid": facts.get("nid", ""), "addr": facts.get("addr", "")}]
    first = facts.get("leader_nid") or facts.get("nid")
    return sorted(members, key=lambda member: (member["nid"] != first, member["nid"]))


def _health(facts: Facts, member: dict[str, Any]) -> str:
    if is_down(facts, member):
        return "fail"
    is_me = member["nid"] == facts.get("nid")
    if is_me:
        is_loading = facts.get("loading")
    else:
        is_loading = member.get("state") == "snapshot" or not member.get("ready", True)
    return "loading" if is_loading else "online"


def _slots(node: Any, words: Words) -> list[Any]:
    facts = node.info_facts()
    master, *replicas = _members(facts)
    nodes = []
    for member in (master, *(one for one in replicas if _health(facts, one) == "online")):
        host, port = split_addr(member["addr"])
        nodes.append([host, port, node_id(member["nid"]), Map({})])
    return [[0, SLOTS - 1, *nodes]]


def _shards(node: Any, words: Words) -> list[Any]:
    facts = node.info_facts()
    nodes = []
    for at, member in enumerate(_members(facts)):
        host, port = split_addr(member["addr"])
        nodes.append(
            Map(
                {
                    "id": node_id(member["nid"]),
                    "port": port,
                    "ip": host,
                    "endpoint": host,
                    "role": "replica" if at else "master",
                    "replication-offset": int(member.get("match", facts.get("index", 0)) or 0),
                    "health": _health(facts, member),
                }
            )
        )
    return [Map({"slots": [0, SLOTS - 1], "nodes": nodes})]


def _nodes(node: Any, words: Words) -> Verbatim:
    facts = node.info_facts()
    members = _members(facts)
    master = node_id(members[0]["nid"])
    lines = []
    for at, member in enumerate(members):
        host, port = split_addr(member["addr"])
        flags = "slave" if at else "master"
        if member["nid"] == facts.get("nid"):
            flags = f"myself,{flags}"
        link = "connected"
        if is_down(facts, member):
            flags, link = f"{flags},fail", "disconnected"
        own, parent = node_id(member["nid"]), master if at else "-"
        line = f"{own} {host}:{port}@{port + _PEER_PORT_STEP} {flags} {parent} 0 0 "
        lines.append(f"{line}{facts.get('term', 0)} {link}" + ("" if at else " 0-16383"))
    if is_removed(facts):
        host, port = split_addr(facts.get("addr", ""))
        line = f"{node_id(facts['nid'])} {host}:{port}@{port + _PEER_PORT_STEP}"
        lines.append(f"{line} myself,slave,fail - 0 0 {facts.get('term', 0)} disconnected")
    return Verbatim("\n".join(lines) + "\n")


def replicas_in(nodes: str, master: Any) -> list[str]:
    """CLUSTER REPLICAS, from the text of CLUSTER NODES."""
    lines = {line.split()[0]: line for line in nodes.splitlines()}
    if master not in lines:
        raise CommandError(f"Unknown node {cited(master):.128}")
    if "master" not in lines[master].split()[2]:
        raise CommandError("The specified node is not a master")
    return [line for line in lines.values() if line.split()[3] == master]


def _replicas(node: Any, words: Words) -> list[str]:
    return replicas_in(_nodes(node, words), str(words[2]))


def _info(node: Any, words: Words) -> Verbatim:
    facts = node.info_facts()
    state = "ok" if facts.get("leader_nid") else "fail"
    return Verbatim(
        f"cluster_enabled:0\r\ncluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\n"
        f"cluster_slots_ok:{SLOTS}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
        f"cluster_known_nodes:{len(_members(facts))}\r\ncluster_size:1\r\n"
        f"cluster_current_epoch:{facts.get('term', 0)}\r\n"
        f"cluster_my_epoch:{facts.get('term', 0)}\r\n"
        f"cluster_my_role:{facts.get('role', '')}\r\n"
    )


def _myid(node: Any, words: Words) -> str:
    return node_id(node.nid)


def _keyslot(node: Any, words: Words) -> int:
    return slot_of(words[2])


def _count_keys(node: Any, words: Words) -> int:
    slot = integer(words[2])
    if not 0 <= slot < SLOTS:
        raise CommandError("Invalid slot")
    return sum(slot_of(key) == slot for key in node.store.live_keys())


def _help(node: Any, words: Words) -> list[Status]:
    return [Status(f"CLUSTER {name}") for name in SUBCOMMANDS]


SUBCOMMANDS: Final[dict[str, tuple[Any, int]]] = {
    "SLOTS": (_slots, 2),
    "SHARDS": (_shards, 2),
    "NODES": (_nodes, 2),
    "REPLICAS": (_replicas, 3),
    "SLAVES": (_replicas, 3),
    "INFO": (_info, 2),
    "MYID": (_myid, 2),
    "KEYSLOT": (_keyslot, 3),
    "COUNTKEYSINSLOT": (_count_keys, 3),
    "HELP": (_help, 2),
}


@COMMANDS.local(
    "CLUSTER subcommand [argument ...]", "3.0.0", "The group as one Redis Cluster shard."
)
def do_cluster(node: Any, words: Words) -> Any:
    found = SUBCOMMANDS.get(option(words[1]))
    if found is None:
        raise subcommand_error("cluster", words[1])
    function, size = found
    if len(words) != size:
        raise arity_error(f"cluster|{str(words[1]).lower()}")
    return function(node, words)


@COMMANDS.local("ASKING", "3.0.0", "Accepted in a cluster of several groups.")
@COMMANDS.local("RAFT.GROUPS", "0.2.0", "Lists the groups with their nodes and slots.")
def do_without_groups(node: Any, words: Words) -> None:
    raise CommandError("This instance has cluster support disabled")
