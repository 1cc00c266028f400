"""Asks each listed node for its cluster, since a backup must not settle for a majority of them.

A node that has lost its files may have founded an empty cluster, which a backup must not copy.
"""

from __future__ import annotations

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from pyraft_fast._config.address import Address
from pyraft_fast._tools.data.query import ask
from pyraft_fast.client._addresses import ParsedAddresses
from pyraft_fast.client._binding import ClusterBinding
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import NoAuth, RaftException, StorageError, WrongPass

FUTURE_INDEX: Final = 2**62  # so that the answer has no entries


class Survey:
    """The ids of the listed nodes' clusters. It leaves out the nodes that refuse the login."""

    def __init__(self, named: ParsedAddresses) -> None:
        self._named = named
        self._clusters: dict[Address, str] = {}  # "" for a node that cannot say now
        if named.members[1:]:
            with ThreadPoolExecutor() as pool:
                found = zip(named.members, pool.map(self._ask, named.members), strict=True)
                self._clusters = {node: cluster for node, cluster in found if cluster is not None}

    def _ask(self, node: Address) -> str | None:
        try:
            cluster: str = ask(self._named, node, "RAFT.ENTRIES", FUTURE_INDEX, needs_login=True)[0]
        except (NoAuth, WrongPass):
            return None
        except RaftException:
            return ""
        return cluster if cluster.strip("0") else ""

    def _ask_info(self, node: Address) -> str:
        """A node that has had no leader since its start answers little else than INFO."""
        with contextlib.suppress(RaftException):
            info = ask(self._named, node, "INFO", "raft")
            if found := re.search(r"raft_cluster_id:([1-9]\d*)", str(info)):
                return f"{int(found[1]):016x}"  # as RAFT.ENTRIES writes it
        return ""

    def _has_groups(self, node: Address) -> bool:
        """Each group has an id of its own."""
        with contextlib.suppress(RaftException):
            return bool(ask(self._named, node, "HELLO", 3)["mode"] == "cluster")
        return False

    def any_cluster(self) -> str:
        """The id of one listed node's cluster, or "" if none has named one."""
        return next(filter(None, self._clusters.values()), "")

    def steer(self, client: Client, cluster: str = "") -> bool:
        """Send a client to a node of that cluster, or of any. False if no node can be one."""
        nodes = [node for node, own in self._clusters.items() if own in ("", cluster or own)]
        if cluster:
            client._cluster.binding = ClusterBinding(cluster)
        if nodes:
            client._cluster.current = min(nodes, key=lambda node: not self._clusters[node])
        return bool(nodes)

    def check_one_cluster(self) -> None:
        """Raise StorageError if the nodes belong to several clusters."""
        nodes: dict[str, list[str]] = {}
        for node, cluster in self._clusters.items():
            if cluster := cluster or self._ask_info(node):
                nodes.setdefault(cluster, []).append(str(node))
        if len(nodes) > 1 and not any(map(self._has_groups, self._clusters)):
            raise StorageError(
                f"{' and '.join(map(','.join, nodes.values()))} are different clusters, with "
                "different data; list only the nodes of the one that you mean"
            )
