"""Finds out which cluster each of the nodes on the command line belongs to.

A node that has lost its files may have founded a new, empty cluster at its old address. An ordinary
client goes with the majority of the nodes. A backup must not guess, since it could save the empty
cluster and report success. So we ask every node, and let the operator decide if they disagree.
"""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from pyraft_fast._config.address import Address
from pyraft_fast._tools.data.query import ask
from pyraft_fast.client._addresses import ParsedAddresses
from pyraft_fast.client._binding import ClusterBinding
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import Denied, NoAuth, RaftException, StorageError, WrongPass

# The reply to RAFT.ENTRIES begins with the cluster's id. With this index, it carries no entries.
FUTURE_INDEX: Final = 2**62


class Survey:
    """The cluster id of each listed node, asked once at construction.

    Nodes that refuse the login are left out. If only one node is listed, nothing is asked.
    """

    def __init__(self, named: ParsedAddresses) -> None:
        self._named = named
        self._clusters: dict[Address, str] = {}  # "" for a node that cannot say now
        if len(named.members) > 1:
            with ThreadPoolExecutor() as pool:
                found = zip(named.members, pool.map(self._ask, named.members), strict=True)
                self._clusters = {node: cluster for node, cluster in found if cluster is not None}

    def _ask(self, node: Address) -> str | None:
        """Return a node's cluster id, "" if it cannot tell, or None if it refuses the login."""
        try:
            cluster: str = ask(self._named, node, "RAFT.ENTRIES", FUTURE_INDEX, needs_login=True)[0]
        except NoAuth, WrongPass, Denied:
            return None
        except RaftException:
            return ""
        return cluster if cluster.strip("0") else ""  # all zeros: the node knows no id yet

    def _ask_info(self, node: Address) -> str:
        """Return the id from INFO, or "". This works even if a node has not seen a leader yet."""
        with contextlib.suppress(RaftException):
            info = ask(self._named, node, "INFO", "raft")
            if found := re.search(r"raft_cluster_id:([1-9]\d*)", str(info)):
                return f"{int(found[1]):016x}"  # as RAFT.ENTRIES writes it
        return ""

    def _has_groups(self, node: Address) -> bool:
        """Whether a node is part of a cluster with groups, in which each group has its own id."""
        with contextlib.suppress(RaftException):
            return bool(ask(self._named, node, "HELLO", 3)["mode"] == "cluster")
        return False

    def any_cluster(self) -> str:
        """The id of one listed node's cluster, or "" if none has named one."""
        return next(filter(None, self._clusters.values()), "")

    def steer(self, client: Client, cluster: str = "") -> bool:
        """Point a client to a node of `cluster`, or of any cluster if that is "".

        A node whose cluster is unknown is the last resort. Returns False if no node qualifies.
        """
        known = [node for node, own in self._clusters.items() if own and cluster in ("", own)]
        unknown = [node for node, own in self._clusters.items() if not own]
        nodes = known + unknown
        if cluster:
            # This tells the client which cluster is its own, so it need not choose by majority.
            client._cluster.binding = ClusterBinding(cluster)
        if nodes:
            client._cluster.current = nodes[0]
        return bool(nodes)

    def check_one_cluster(self) -> None:
        nodes: dict[str, list[str]] = {}
        for node, cluster in self._clusters.items():
            if cluster := cluster or self._ask_info(node):
                nodes.setdefault(cluster, []).append(str(node))
        if len(nodes) > 1 and not any(map(self._has_groups, self._clusters)):
            raise StorageError(
                f"{' and '.join(map(','.join, nodes.values()))} are different clusters, with "
                "different data; list only the nodes of the one that you mean"
            )
