"""A leader's view of one peer, and how much more it may send to it.

    PROBE      the matching index is unknown, or the peer is silent: send one message and wait
    REPLICATE  the peer keeps up: pipeline messages, up to a limit on count and size
    SNAPSHOT   the peer needs compacted entries: send only heartbeats until it has a snapshot

A dead peer costs one message plus heartbeats. Nothing is queued for it.
"""

from typing import Final

from pyraft_fast._native._queues import Numbers
from pyraft_fast.errors import check

PROBE: Final = "probe"
REPLICATE: Final = "replicate"
SNAPSHOT: Final = "snapshot"
MOVES: Final = frozenset(
    {
        (PROBE, REPLICATE),
        (PROBE, SNAPSHOT),
        (REPLICATE, PROBE),
        (REPLICATE, SNAPSHOT),
        (SNAPSHOT, PROBE),
        (PROBE, PROBE),
    }
)


class Progress:
    """One peer, as its leader sees it.

    - `match`: the peer has our log on disk up to this index.
    - `next`: the next index to send.
    - `contact_tick`: when it last showed a sign of life, such as progress on a large message.
    - `answered_tick`: when it last sent a complete reply.
    - `is_answering`: it has replied to this leader since its link last broke. Both ticks begin as
      those of the election, so they prove nothing at first.
    - `asked_round`, `read_round`: the newest read round that it was sent, and that it confirmed.
    - `answered_ms`: when we sent the newest heartbeat that it answered, on our steady clock.
    - `lease_ms`: how long a lease may rest on that answer.
    - `clock_ms`: the cluster time it had seen at that point.
    - `round_trip_ms`: how long it takes to answer a heartbeat; see `measure`.
    - `commit_sent`: the last commit index that we sent it.
    - `awaits`: the highest index whose commit its clients are waiting for.
    - `delegated`: the last index that we allowed it to commit by itself.
    - `has_waiters`: its clients also wait for other nodes' entries.
    - `next_loan_tick`: it gets no new loan before this tick.
    - `lacks_loan`: the lease was too short for the last loan that it asked for to be of full use.
    - `round_end`, `round_tick`: a learner's catch-up round (thesis section 4.2.1).
    """

    def __init__(self, nid: str, incarnation: int, next_index: int, tick: int) -> None:
        self.nid = nid
        self.incarnation = incarnation
        self.is_voter = False
        self.match = 0
        self.next = next_index
        self.state = PROBE
        self.is_paused = False  # in PROBE: waiting for a reply
        self.must_check = False  # in REPLICATE: a message may have been lost
        self.stalled_at = -1  # `match` at the last heartbeat it answered
        self.contact_tick = self.answered_tick = tick
        self.is_answering = False
        self.asked_round = self.read_round = 0
        self.answered_ms = 0
        self.lease_ms = 0
        self.clock_ms = 0
        self.round_trip_ms = 0
        self.commit_sent = 0
        self.awaits = 0
        self.delegated = 0
        self.has_waiters = False
        self.next_loan_tick = 0
        self.lacks_loan = False
        self.round_end = next_index - 1
        self.round_tick = tick
        self._inflight = Numbers()  # the last index and the bytes of each message, in turn
        self.inflight = self.inflight_bytes = 0  # their number, and their size

    def move(self, state: str) -> None:
        """Enter `state`, with nothing in flight."""
        check((self.state, state) in MOVES, "a peer's legal move", self.nid, self.state, state)
        self.state = state
        self.is_paused = False
        self.must_check = False
        self._inflight.keep(0)
        self.inflight = self.inflight_bytes = 0
        if state == PROBE:
            self.next = self.match + 1
        elif state == REPLICATE:
            self.next = max(self.next, self.match + 1)

    def measure(self, took_ms: int) -> None:
        """Record a round trip. The estimate falls at once and rises slowly, to ignore stalls."""
        if took_ms < self.round_trip_ms or not self.answered_ms:
            self.round_trip_ms = took_ms
        else:
            self.round_trip_ms += (took_ms - self.round_trip_ms + 7) // 8

    def sent(self, last: int, size: int) -> None:
        """Record that `size` bytes of entries were sent, ending at index `last`."""
        self._inflight.append(last)
        self._inflight.append(size)
        self.inflight += 1
        self.inflight_bytes += size
        self.next = last + 1

    def accepted(self, index: int) -> None:
        """Record that the peer's log matches up to `index`, and free that part of the window."""
        self.match = index
        if self.next <= index:
            self.next = index + 1
        while self.inflight and self._inflight.at(0) <= index:
            self.inflight -= 1
            self.inflight_bytes -= self._inflight.at(1)
            self._inflight.drop(2)
