"""Decides which cluster a client belongs to, when its addresses lead to more than one.

An address may lead to another cluster at any time. For example, a node that has lost its files may
found an empty one, in which a client's counters would start again at 0. So every handshake asks for
the node's identity, and a client skips the nodes of other clusters.

But two of our tools also make another cluster, and clients must follow that one: `restore` makes it
from a backup, and `recover` from a node that has survived the loss of the majority. Such a
*descendant* names the clusters that its data came from, its *ancestors*. That alone is not enough,
because a staging copy is a descendant too. So we look at where the addresses lead. Those that the
program has *given* to the client decide, not those that the client has *learned* from its cluster.
Here each word is one address, and "--" does not answer:

    given            learned
    new              old old old     follow if a DNS name was pointed at the restored cluster, but
                                     stay if a member has moved, and a copy has got its address
    new  --   --                     follow only after `recover`: this may be a mere outage
    new  old  --                     stay: a staging copy may have got a member's address

A wiped development cluster names no ancestors. Clients follow it when most of their addresses lead
there, unless their own cluster still serves.

Nothing here does I/O. `_census` asks the nodes, and passes in their answers as a `Census`.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._base.cluster_ids import replaced_clusters
from pyraft_fast._config.address import Address
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import TryAgain

logger = get_logger(__name__)

IDENTIFY: Final = ["HELLO", "3", "IDENTITY"]  # every user may send HELLO


class NodeIdentity(NamedTuple):
    """A node's description of itself."""

    cluster: str  # the id of the whole cluster, which all of its groups share
    group: str  # the id of the node's own Raft cluster; without groups, it equals `cluster`
    nid: str  # the node's id
    member_count: int
    is_serving: bool = False  # it knows a leader
    ancestors: tuple[str, ...] = ()  # the Raft clusters that `group` was made from
    replaced: tuple[str, ...] = ()  # those of them that an operator has given up, with `recover`
    first_group: str = ""  # the id of group 0's Raft cluster, if the node has groups and knows it

    @classmethod
    def from_hello(cls, reply: Any) -> NodeIdentity | None:
        """Read the reply to `IDENTIFY`. None if the node has no cluster, or has refused."""
        if not isinstance(reply, dict) or not reply.get("cluster"):
            return None
        ancestors = tuple(reply.get("ancestors", ()))  # the oldest comes first
        replaced = replaced_clusters(
            [int(one, 16) for one in ancestors], int(reply["group"] or "0", 16)
        )
        return cls(
            cluster=reply["cluster"],
            group=reply["group"],
            nid=reply["node"],
            member_count=reply["members"],
            is_serving=bool(reply["serving"]),
            ancestors=ancestors,
            replaced=tuple(f"{one:016x}" for one in replaced),
            first_group=reply.get("first_group", ""),
        )


type Census = Mapping[Address, NodeIdentity]  # the nodes that have answered


class Sighting(NamedTuple):
    """The node to which an address has led, and all addresses that the client knew at that time."""

    node: NodeIdentity
    known: Collection[Address]

    def has_stayed(self, census: Census) -> bool:
        """Whether the node still answers at one of those addresses, and so has not moved."""
        answers = (census[address] for address in self.known if address in census)
        return any((one.group, one.nid) == (self.node.group, self.node.nid) for one in answers)


class KnownCluster:
    """The ids under which a client knows one cluster. There are none before the first handshake.

    Connections and operations keep a reference to this object. A client that changes clusters gets
    a new one, so an `is` test shows which of them still belong to the old cluster.
    """

    def __init__(self, *ids: str) -> None:
        self.ids = set(ids)  # values of `NodeIdentity.cluster`, which changes with sharding
        self.groups = set(ids)  # its Raft clusters, by which descendants name it
        self.ancestors: set[str] = set()  # the Raft clusters that its data came from
        self.replaced: set[str] = set()  # those of them that were given up with `recover`
        self.sightings: dict[Address, Sighting] = {}  # the latest one at each given address

    def recognizes(self, node: NodeIdentity) -> bool:
        """Return whether a node belongs to this cluster. If so, record its group and ancestors."""
        # `recover` gives a group a new id, but the id that all groups share is part of the data. So
        # the lost hosts still have it if they come back.
        if node.group in self.replaced:
            return False

        # When a cluster is sharded, its id lives on as that of group 0, and the whole gets a new
        # one. CLUSTER UNGROUP drops that again. So a Raft cluster that we know stays ours, whatever
        # it calls the whole. We note group 0's id even if we only ever talk to other groups.
        if node.group in self.ids or node.group in self.groups:
            self.ids.add(node.cluster)
        if node.cluster not in self.ids:
            return False
        self.groups.update(filter(None, (node.group, node.first_group)))
        self.ancestors.update(node.ancestors)
        self.replaced.update(node.replaced)
        return True


class ClusterBinding:
    """Holds the current cluster of one or more clients. Threads may share it.

    With `is_fixed`, the cluster never changes once it is chosen. Command-line tools need that,
    because half of their work would be missing from a restored cluster.
    """

    def __init__(self, *ids: str, is_fixed: bool = False) -> None:
        self.cluster = KnownCluster(*ids)
        self._is_fixed = is_fixed
        self._warned: dict[Address, str] = {}  # the foreign cluster last reported at each address

    def begin(self, census: Census) -> None:
        """Bind a new client to the cluster with the most answers, unless it is bound by now.

        Raises TryAgain on a tie. Otherwise the order of the answers would decide, and a client
        could write to staging while one node of production restarts.
        """
        cluster, *rivals = leading_clusters(census)
        if self.cluster.ids:  # another thread was faster
            return
        if rivals:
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

        if node.group in before.replaced:
            should_change = _is_recovery_undone(before, census, given)
        else:
            is_successor = _is_successor(before, node, census, given)
            should_change = is_successor or _wins_vote(before, node, census, given, known)
        if should_change:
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
                node.group if node.cluster in self.cluster.ids else node.cluster,
            )


def _is_recovery_undone(own: KnownCluster, census: Census, given: Collection[Address]) -> bool:
    """Whether `own` is gone, and every given address leads to a cluster that it had replaced.

    A majority is not enough. The two lost hosts of three may come back with their old files, and
    must not draw clients away while the survivor restarts.
    """
    if any(map(own.recognizes, census.values())):
        return False
    return all(address in census and census[address].group in own.replaced for address in given)


def _is_successor(
    own: KnownCluster, node: NodeIdentity, census: Census, given: Collection[Address]
) -> bool:
    """Whether the cluster of `node` is related to `own`, and has taken over the given addresses."""
    answers = [census[address] for address in given if address in census]
    if {answer.cluster for answer in answers} != {node.cluster}:
        return False

    # With `recover`, an operator has declared that the silent nodes are lost. Otherwise they may
    # only be restarting, and count against a change.
    #
    # If our cluster still works, its nodes are not lost. Somebody may have recovered a former
    # member's folder beside it. Lost hosts that have come back look the same, so we stay put.
    if own.groups.intersection(node.replaced) and not _is_working(own, census):
        return True
    if majority(census, given) != node.cluster:
        return False

    # Of a restored cluster's groups, only group 0 has ancestors, and `node` may be in another one.
    # So we collect the ancestors from all answers.
    ancestors = {ancestor for answer in answers for ancestor in answer.ancestors}
    is_descendant = bool(ancestors & own.groups)

    # Operators also go back to the parent cluster, or restore its backup once more, which makes a
    # sibling. A host of the parent that comes back alone looks similar, but it does not serve.
    is_ancestor = any(answer.group in own.ancestors for answer in answers)
    is_sibling = bool(ancestors & own.ancestors)
    is_related = is_descendant or ((is_ancestor or is_sibling) and node.is_serving)
    return is_related and any(_was_repointed(own, address, census) for address in given)


def _is_working(own: KnownCluster, census: Census) -> bool:
    """Whether `own` serves, with several members.

    A stray node that has founded its own cluster always serves, since it needs nobody else.
    """
    own_nodes = filter(own.recognizes, census.values())
    return any(one.is_serving and one.member_count > 1 for one in own_nodes)


def _was_repointed(own: KnownCluster, address: Address, census: Census) -> bool:
    """Whether a given address that has stopped leading to `own` was pointed elsewhere on purpose.

    Suppose it used to lead to node 3. If node 3 is still in its place, the address is a name or a
    balancer that somebody has changed. If node 3 has moved or is gone, the address was simply free
    for any other node to take.
    """
    before, now = own.sightings.get(address), census.get(address)
    if before is None or now is None:
        return False

    # A lone node does not take over from several. It is more likely a drill that has got behind the
    # balancer, or a member that has lost its disk and loaded an old backup again (-l).
    is_stray = now.member_count == 1 and before.node.member_count > 1
    return before.has_stayed(census) and not is_stray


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
    if _is_working(own, census):
        return False

    own_nodes = {address: one for address, one in census.items() if own.recognizes(one)}
    # While a given address still leads to our cluster, only a majority of the given ones can
    # outvote it. Even that is not enough for an ancestor, whose hosts may have been switched on
    # again by accident.
    has_most_given = majority(census, given) == node.cluster
    is_own_given = any(address in own_nodes for address in given)
    if is_own_given and (not has_most_given or node.group in own.ancestors):
        return False

    # If no node of our cluster answers, a majority of the given addresses is enough: the new
    # cluster may be on other hosts, and the dead learned addresses would outvote it forever.
    # Otherwise it needs a majority of all addresses.
    return (has_most_given and not own_nodes) or majority(census, known) == node.cluster


def majority(census: Census, addresses: Collection[Address]) -> str:
    """Return the cluster to which more than half of these addresses lead, or "".

    Silent addresses count towards the total. A node that answers at two addresses counts once.
    """
    nodes = {census[address] for address in addresses if address in census}
    silent_count = sum(address not in census for address in addresses)
    for cluster, count in Counter(node.cluster for node in nodes).items():
        if 2 * count > len(nodes) + silent_count:
            return cluster
    return ""


def leading_clusters(census: Census) -> list[str]:
    """Return the cluster with the most answers, or all that are tied, in the order of `census`.

    Between equal numbers of answers, the cluster with more members wins.
    """
    counts = Counter(node.cluster for node in set(census.values()))
    ranks = {node: (counts[node.cluster], node.member_count) for node in census.values()}
    best = max(ranks.values())
    return list(dict.fromkeys(node.cluster for node, rank in ranks.items() if rank == best))


def favourite(census: Census) -> str:
    """The cluster with the most answers. A tie goes to the larger one, and then to the first."""
    return leading_clusters(census)[0]
