"""A network with real packets and one namespace per node. Needs root.

All nodes are attached to one bridge on this machine, from which clients can reach every node. To
cut a route, we give the sender's kernel an unused hardware address for the receiver, so its packets
go nowhere. Connections hang and the kernel retransmits. Whatever it still holds is delivered when
the route reopens. Needs `ip`, but no packet filter.
"""

import itertools
import os
import random
import subprocess
from collections.abc import Iterable

from tests.e2e.cluster import Node
from tests.e2e.partition import Way

NOBODY = "02:00:00:00:00:fe"


class Namespaces:
    """Like `partition.Network`. A held route drops packets too, but TCP retransmits them."""

    def __init__(self) -> None:
        self._tag = f"{random.SystemRandom().randrange(16**4):04x}"
        self._net = f"10.{random.SystemRandom().randrange(1, 250)}.{os.getpid() % 250}"
        self._bridge = f"pf{self._tag}"
        self._cut: set[Way] = set()
        self._nids: list[str] = []
        ip("link", "add", self._bridge, "type", "bridge")
        ip("addr", "add", f"{self._net}.254/24", "dev", self._bridge)
        ip("link", "set", self._bridge, "up")

    def serve(self, node: Node) -> None:
        """Create the namespace in which `node` will start. Its id must be a number."""
        name, outer, inner = self._name(node.nid), f"{self._bridge}-{node.nid}", "eth0"
        ip("netns", "add", name)
        ip("link", "add", outer, "type", "veth", "peer", "name", inner, "netns", name)
        ip("-n", name, "link", "set", inner, "address", _hardware(node.nid))
        ip("-n", name, "addr", "add", f"{self._host(node.nid)}/24", "dev", inner)
        ip("link", "set", outer, "master", self._bridge, "up")
        ip("-n", name, "link", "set", inner, "up")
        ip("-n", name, "link", "set", "lo", "up")
        node.host = node.bind = self._host(node.nid)
        node.launcher = ["ip", "netns", "exec", name]
        node.env = {**node.env, "PYRAFT_FAST_INSECURE": "yes"}  # clients here have no password
        self._nids.append(node.nid)
        for way in itertools.permutations(self._nids, 2):
            if node.nid in way:
                self._show(way)

    def leave(self, nid: str) -> None:
        """Remove the namespace of a node that has stopped for good."""
        self._nids.remove(nid)
        ip("netns", "del", self._name(nid))

    def cut(self, ways: Iterable[Way]) -> None:
        """Drop all traffic on these routes, and open all other routes."""
        before, self._cut = self._cut, set(ways)
        for way in before ^ self._cut:
            self._show(way)

    hold = cut

    def heal(self) -> None:
        """Open all routes."""
        self.cut(())

    def close(self) -> None:
        """Tear down the network. The nodes must have stopped."""
        for nid in list(self._nids):
            self.leave(nid)
        ip("link", "del", self._bridge)

    def _name(self, nid: str) -> str:
        return f"{self._bridge}-{nid}"

    def _host(self, nid: str) -> str:
        return f"{self._net}.{nid}"

    def _show(self, way: Way) -> None:
        sender, receiver = way
        known = NOBODY if way in self._cut else _hardware(receiver)
        where = ["-n", self._name(sender), "neigh", "replace", self._host(receiver)]
        ip(*where, "lladdr", known, "dev", "eth0", "nud", "permanent")


def _hardware(nid: str) -> str:
    return f"02:00:00:00:00:{int(nid):02x}"


def ip(*words: str) -> None:
    done = subprocess.run(["ip", *words], capture_output=True, text=True)
    assert done.returncode == 0, f"ip {' '.join(words)}: {done.stderr}"
