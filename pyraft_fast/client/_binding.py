"""Which cluster a client belongs to. Nothing here does I/O; `_census` asks the nodes.

An address may lead to another cluster at any time, for example after its node has lost its files.
So every greeting asks for the node's identity, and a client skips the nodes of other clusters.

A restore also makes another cluster, which clients must follow. They do so when most of their
addresses lead to it, unless their own cluster still serves. A silent address is no vote for a
change, since it may only be cut off.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast._config.address import Address
from pyraft_fast._loggers import get_logger
from pyraft_fast.errors import TryAgain

logger = get_logger(__name__)

IDENTIFY: Final = ["HELLO", "3", "IDENTITY"]  # every user may send HELLO


class NodeIdentity(NamedTuple):
    """A node's description of itself."""

    cluster: str  # the same in all groups
    group: str  # its Raft cluster; without groups, that is `cluster`
    nid: str
    member_count: int
    is_serving: bool = False  # it knows a leader

    @classmethod
    def from_hello(cls, reply: Any) -> NodeIdentity | None:
        """Read the reply to `IDENTIFY`. None if the node has no cluster, or does not say."""
        if not isinstance(reply, dict) or not reply.get("cluster"):
            return None
        is_serving = bool(reply["serving"])
        return cls(reply["cluster"], reply["group"], reply["node"], reply["members"], is_serving)

    @classmethod
    def from_info(cls, text: str) -> NodeIdentity | None:
        """Read the INFO of release 0.8, which does not say to which cluster a group belongs."""
        info = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
        number = int(info.get("raft_cluster_id") or 0)
        if not number or info.get("cluster_enabled") == "1":
            return None
        cluster = f"{number:016x}"
        return cls(cluster, cluster, info["raft_node_id"], len(info["raft_voters"].split(",")))


Census: TypeAlias = Mapping[Address, NodeIdentity]  # the nodes that have answered


class KnownCluster:
    """One cluster, to which connections and open writes refer. It has no id before a greeting."""

    def __init__(self, *ids: str) -> None:
        self.ids = set(ids)

    def recognizes(self, node: NodeIdentity) -> bool:
        """Whether a node belongs to it. A cluster that becomes group 0 gets a second id."""
        if node.group in self.ids:
            self.ids.add(node.cluster)
        return node.cluster in self.ids


class ClusterBinding:
    """The cluster of one or more clients. Threads may share it.

    A tool's binding `is_fixed`, because half of its work would be missing from a restored cluster.
    """

    def __init__(self, *ids: str, is_fixed: bool = False) -> None:
        self.cluster = KnownCluster(*ids)
        self.may_ask_info = True  # until that is denied, which the node records in its ACL LOG
        self._is_fixed = is_fixed
        self._warned: dict[Address, str] = {}

    def begin(self, census: Census) -> None:
        """Bind a new client, unless another thread has just done that. Raises TryAgain."""
        cluster, *rivals = leading_clusters(census)
        if self.cluster.ids:
            return
        if rivals:  # only the order of the answers would decide
            raise TryAgain(
                f"as many of this client's addresses lead to cluster {cluster} as to {rivals[0]}; "
                "give it the addresses of one cluster"
            )
        self.cluster.ids.add(cluster)

    def reconsider(
        self,
        node: NodeIdentity,
        census: Census,
        given: Collection[Address],
        known: Collection[Address],
    ) -> None:
        """Change to the cluster of `node` if most of the `known` addresses lead to it.

        After a restore on other hosts, the addresses that the client has learned are dead. So most
        of the `given` ones are enough, if no node of the old cluster answers.
        """
        before = self.cluster
        own_nodes = [one for one in census.values() if before.recognizes(one)]
        if self._is_fixed or before.recognizes(node):
            return
        # Then its other members have moved. A lone node proves nothing, since it always serves.
        if any(one.is_serving and one.member_count > 1 for one in own_nodes):
            return
        has_most_given = not own_nodes and majority(census, given) == node.cluster
        if has_most_given or majority(census, known) == node.cluster:
            self.cluster = KnownCluster(node.cluster)
            self._warned.clear()
            logger.warning(
                "this client changes from cluster %s to cluster %s, to which most of its addresses "
                "lead now, as after a restore. Its earlier writes may be missing there",
                min(before.ids),
                node.cluster,
            )

    def warn_of(self, member: Address, node: NodeIdentity) -> None:
        """Say once that a member's address leads to another cluster."""
        if self._warned.get(member) != node.cluster:
            self._warned[member] = node.cluster
            logger.warning(
                "this client skips %s, which belongs to another cluster, %s. See `pyraft-fast "
                "status`; if that is the right one, restart the client with its addresses",
                member,
                node.cluster,
            )


def majority(census: Census, addresses: Collection[Address]) -> str:
    """The cluster to which most of these addresses lead, or "". A node counts once."""
    nodes = {census[address] for address in addresses if address in census}
    silent_count = sum(address not in census for address in addresses)
    for cluster, count in Counter(node.cluster for node in nodes).items():
        if 2 * count > len(nodes) + silent_count:
            return cluster
    return ""


def leading_clusters(census: Census) -> list[str]:
    """The clusters with the most answers, and among those the largest, in the order of answers."""
    counts = Counter(node.cluster for node in set(census.values()))
    ranks = {node: (counts[node.cluster], node.member_count) for node in census.values()}
    best = max(ranks.values())
    return list(dict.fromkeys(node.cluster for node, rank in ranks.items() if rank == best))


def favourite(census: Census) -> str:
    """The cluster with the most answers. A tie goes to the larger one, and then to the first."""
    return leading_clusters(census)[0]
