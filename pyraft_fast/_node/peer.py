"""Another member as user code sees it, with pyraft's attribute names."""

from pyraft_fast._config.address import parse_address


class Peer:
    """A member's id, address, role letter, Raft term, and the last log index it is known to hold.

    `state` is the role letter: `l` for leader, `f` for follower, or `c` for candidate.
    """

    def __init__(
        self, nid: str, addr: str, state: str = "f", term: int = 0, index: int = 0
    ) -> None:
        self.nid = nid
        self.addr = addr
        self.state = state
        self.term = term
        self.index = index
        self.ip, self.port = parse_address(addr)

    def __repr__(self) -> str:
        return f"Peer({self.nid!r}, {self.addr!r}, state={self.state!r}, index={self.index})"
