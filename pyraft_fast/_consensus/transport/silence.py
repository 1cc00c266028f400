"""Replaces connections that are open but carry nothing, as behind a proxy that has lost its half.

Members hear from each other every second, over one connection in each direction. Only the receiver
can tell a dead connection from a slow one, and only the sender can replace it. So if B hears
nothing from A, B dials A again. A is then called anew while its own link is old, and does the same.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._consensus.transport.receiver import Caller

# These count checks, so that a pause of this process blames no link.
SILENT_SECONDS: Final = 10
OLD_SECONDS: Final = 5  # a younger link was itself dialled in such an exchange


@dataclass
class _Watched:
    age_seconds: int = 0
    silent_seconds: int = 0
    heard_at: float = 0.0


class SilenceWatch:
    """Watches the members to which a link is up. Call `check` every second."""

    def __init__(self, links: PeerLinks, callers: Mapping[str, Caller]) -> None:
        self._links, self._callers = links, callers
        self._watched: dict[str, _Watched] = {}

    def link_up(self, nid: str) -> None:
        self._watched[nid] = _Watched()

    def link_down(self, nid: str) -> None:
        self._watched.pop(nid, None)

    def called_again(self, nid: str) -> None:
        """Member `nid` has replaced its link to this node."""
        if nid in self._watched and self._watched[nid].age_seconds >= OLD_SECONDS:
            self._links.redial(nid, "the peer has connected anew")

    def check(self) -> None:
        for nid, watched in list(self._watched.items()):
            watched.age_seconds += 1
            watched.silent_seconds += 1
            caller = self._callers.get(nid)
            if caller is not None and caller.heard_at != watched.heard_at:
                watched.heard_at, watched.silent_seconds = caller.heard_at, 0
            if watched.silent_seconds >= SILENT_SECONDS:
                self._links.redial(nid, f"nothing has come from the peer for {SILENT_SECONDS} s")
