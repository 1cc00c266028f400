"""The outgoing links to the other members, one per member.

Sending never blocks. Messages are dropped while a link is down, because Raft retries them. A slow,
dead or misbehaving peer therefore does not affect the others.
"""

import random
from collections.abc import Iterable

from pyraft_fast._consensus.transport.identity import PeerHost
from pyraft_fast._consensus.transport.link import PeerLink
from pyraft_fast._consensus.transport.sender import FrameSender, LinkTarget

__all__ = ["LinkTarget", "PeerLinks"]


class PeerLinks:
    """The outgoing links of a node; they follow the membership."""

    def __init__(self, host: PeerHost, rng: random.Random) -> None:
        self._host = host
        self._rng = rng
        self._links: dict[str, PeerLink] = {}
        self._outlets: dict[str, FrameSender] = {}  # the outlet of each link
        self._hints: dict[str, str] = {}

    def follow(self, targets: Iterable[LinkTarget]) -> None:
        """Keep links to exactly these nodes (this node itself must not be among them)."""
        wanted = {target.nid: target for target in targets}
        for nid in [nid for nid in self._links if nid not in wanted]:
            self._outlets.pop(nid)
            self._links.pop(nid).close()
            self._host.link_down(nid)
        for nid, target in wanted.items():
            link = self._links.get(nid)
            if link is not None and link.target.incarnation != target.incarnation:
                link.close()
                self._host.link_down(nid)
                link = None
            if link is None:
                link = self._links[nid] = PeerLink(self._host, target, self._rng)
                self._outlets[nid] = link.outlet
            link.aim(target, self._hints.get(nid))

    def hint(self, nid: str, addr: str) -> None:
        """Dial node `nid` now, trying `addr` first."""
        self._hints[nid] = addr
        link = self._links.get(nid)
        if link is not None:
            link.aim(link.target, addr)
            link.kick()

    def greeted(self, nid: str, addr: str) -> None:
        """Node `nid` has called from `addr` and was accepted, so no other process is that node."""
        self.hint(nid, addr)
        if nid in self._links:
            self._links[nid].leave_unless_at(addr)

    def redial(self, nid: str, why: str) -> None:
        """Replace the connection to `nid`."""
        if nid in self._links:
            self._links[nid].replace(why)

    def send(self, nid: str, parts: list[bytes]) -> bool:
        """Queue one frame to `nid`; False when it cannot be sent now."""
        outlet = self._outlets.get(nid)
        return outlet is not None and outlet.send(parts)

    def is_up(self, nid: str) -> bool:
        """True while the link to `nid` carries frames."""
        outlet = self._outlets.get(nid)
        return outlet is not None and outlet.is_open

    def queued_bytes(self, nid: str) -> int:
        """Unsent bytes on the link to `nid`."""
        outlet = self._outlets.get(nid)
        return 0 if outlet is None else outlet.queued_bytes()

    def moved_bytes(self, nid: str) -> int:
        """A counter that grows as bytes queued for `nid` are sent."""
        outlet = self._outlets.get(nid)
        return 0 if outlet is None else outlet.moved_bytes()

    def close(self) -> None:
        """Close all links."""
        for link in self._links.values():
            link.close()
        self._links.clear()
        self._outlets.clear()
