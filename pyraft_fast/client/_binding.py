"""Which cluster a client belongs to. Nothing here does I/O; `_census` asks the nodes.

An address may lead to another cluster at any time, for example after its node has lost its files.
So every greeting asks for the node's identity, and a client skips the nodes of other clusters.

`restore` and `recover` also make another cluster, which clients must follow. Such a *descendant*
names its ancestors. A staging copy is a descendant too, so the addresses that the program has
*given* decide, and not those that the client has *learned* from its cluster:

    given            learned
    new              old old old     follow: a name was pointed at the restored cluster
    new  --   --                     follow: one survivor was recovered
    new  old  --                     stay: a staging copy may have got a member's address

A wiped development cluster names no ancestors, and neither does a node of release 0.9. Clients
follow those when most of their addresses lead there, unless their own cluster still serves.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast._config.address import Address
from pyraft_fast._output.loggers import get_logger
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
    ancestors: tuple[str, ...] = ()  # the Raft clusters that `group` was made from

    @classmethod
    def from_hello(cls, reply: Any) -> NodeIdentity | None:
        """Read the reply to `IDENTIFY`. None if the node has no cluster, or does not say."""
        if not isinstance(reply, dict) or not reply.get("cluster"):
            return None
        is_serving, ancestors = bool(reply["serving"]), tuple(reply.get("ancestors", ()))
        return cls(
            reply["cluster"], reply["group"], reply["node"], reply["members"], is_serving, ancestors
        )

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
        self.groups = set(ids)  # its Raft clusters, by which descendants name it
        self.ancestors: set[str] = set()

    def recognizes(self, node: NodeIdentity) -> bool:
        """Whether a node belongs to it. If so, remember what the node says about it."""
        if node.group in self.ids:  # a cluster that becomes group 0 gets a second id
            self.ids.add(node.cluster)
        if node.cluster not in self.ids:
            return False
        self.groups.add(node.group)
        self.ancestors.update(node.ancestors)
        return True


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
        """Change to the cluster of `node` if it has replaced this client's.

        `known` holds both the `given` addresses and the learned ones.
        """
        before = self.cluster
        if self._is_fixed or before.recognizes(node):
            return
        if _is_successor(before, node, census, given) or _wins_vote(
            before, node, census, given, known
        ):
            self.cluster = KnownCluster(node.cluster)
            self._warned.clear()
            logger.warning(
                "this client changes from cluster %s to cluster %s, to which its addresses lead "
                "now, as after a restore. Its earlier writes may be missing there",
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


def _is_successor(
    own: KnownCluster, node: NodeIdentity, census: Census, given: Collection[Address]
) -> bool:
    """Whether the cluster of `node` is related to `own`, and has taken over the given addresses."""
    answers = [census[address] for address in given if address in census]
    if {answer.cluster for answer in answers} != {node.cluster}:
        return False

    # Of a restored cluster's groups, only group 0 has ancestors.
    ancestors = {ancestor for answer in answers for ancestor in answer.ancestors}
    if ancestors & own.groups:
        return True

    # Operators also go back to the parent, or restore its backup once more. Two accidents look
    # similar, so this takes more evidence. An old host may return without its majority. And a
    # node that loses its disk while it still has -l may found a sibling, in which it is alone.
    is_ancestor = any(answer.group in own.ancestors for answer in answers)
    is_sibling = bool(ancestors & own.ancestors) and node.member_count > 1
    is_established = node.is_serving and majority(census, given) == node.cluster
    return (is_ancestor or is_sibling) and is_established


def _wins_vote(
    own: KnownCluster,
    node: NodeIdentity,
    census: Census,
    given: Collection[Address],
    known: Collection[Address],
) -> bool:
    """Whether `own` has stopped serving, and most addresses lead to the cluster of `node`.

    A silent address is no vote for a change, since it may only be cut off.
    """
    own_nodes = {address: one for address, one in census.items() if own.recognizes(one)}
    # A lone node proves nothing, since it always serves.
    if any(one.is_serving and one.member_count > 1 for one in own_nodes.values()):
        return False

    # Learned addresses never outvote a given one. Nor do the lost hosts of a recovered cluster
    # outvote its survivor, if they return.
    has_most_given = majority(census, given) == node.cluster
    is_own_given = any(address in own_nodes for address in given)
    if is_own_given and (not has_most_given or node.group in own.ancestors):
        return False

    # If the new cluster is on other hosts, the learned addresses are dead, and do not count.
    return (has_most_given and not own_nodes) or majority(census, known) == node.cluster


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
