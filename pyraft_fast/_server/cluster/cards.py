"""The notes in which members tell each other what their status pages show about them.

Only a member knows its own release and the address of its page. Only the leader knows how far each
member lags, and how long the writes of machines take, because it alone runs them. With these notes,
every node's page shows the same figures.

Such a note is a *card*. A node sends its own once a second if it has a page, or has heard of one.
So a cluster without pages sends none.
"""

import heapq
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Annotated, Any, Final

from msgspec import Meta, Struct
from msgspec.structs import astuple

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._base.serialization import convert, packb, unpackb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._output.statistics import Histogram
from pyraft_fast._version import VERSION

FRESH_SECONDS: Final = 5.0
WRITES_MAX: Final = 100  # the most frequent writes of machines, whose times a card carries
TEXT_LENGTH_MAX: Final = 300

Text = Annotated[str, Meta(max_length=TEXT_LENGTH_MAX)]


class Card(Struct, array_like=True, frozen=True):
    """What one member has said. Newer releases may send more fields."""

    release: Text
    http: Text  # its `--http`, or ""
    # The entries that each other member lacks. Only a leader fills this in.
    lags: Annotated[dict[str, int], Meta(max_length=MEMBERS_MAX)]
    # The median and the 99th percentile of each write that it has run as the leader.
    write_times_ns: Annotated[dict[str, tuple[int, int]], Meta(max_length=WRITES_MAX)]
    has_tls: bool = False  # whether its page speaks https, which release 0.12 does not say


class Cards:
    """Sends this node's card, and keeps the newest of each other member. Loop thread only.

    `write_times` has this node's own measurements by command, and `time` is a monotonic clock.
    """

    def __init__(
        self,
        http: str,
        has_tls: bool,
        write_times: Mapping[str, Histogram],
        send_note: Callable[[str, bytes], None],
        time: Callable[[], float],
    ) -> None:
        self._http = http if len(http) <= TEXT_LENGTH_MAX else ""
        self._has_tls = has_tls
        self._write_times = write_times
        self._send_note = send_note
        self._time = time
        self._received: dict[str, tuple[Card, float]] = {}  # with the time of arrival

    def second_passed(self, peers: Sequence[Mapping[str, Any]]) -> None:
        """Forget the cards of former members, and send ours. `peers` come from consensus."""
        members = {peer["nid"] for peer in peers}
        self._received = {nid: one for nid, one in self._received.items() if nid in members}
        if members and (self._http or any(card.http for card, _ in self._received.values())):
            lags = {peer["nid"]: peer["lag"] for peer in peers if "lag" in peer}
            card = Card(VERSION, self._http, lags, self._busiest_writes(), self._has_tls)
            self._send_note("", packb([*NoteKind.CARD, *astuple(card)]))  # to all other nodes

    def _busiest_writes(self) -> dict[str, tuple[int, int]]:
        times = self._write_times
        names = heapq.nlargest(WRITES_MAX, times, key=lambda name: times[name].count)
        return {name: (times[name].share_ns(0.5), times[name].share_ns(0.99)) for name in names}

    def receive(self, nid: str, note: bytes) -> None:
        """Keep another member's card. Raises ProtocolError."""
        self._received[nid] = convert(unpackb(note)[2:], Card, "a member's card"), self._time()

    def known(self, down: Iterable[str]) -> dict[str, Card]:
        """Return the recent cards, and the last one of each member that is `down`, by node id.

        A member that runs and sends no cards may have been restarted without its page.
        """
        since, kept = self._time() - FRESH_SECONDS, set(down)
        return {
            nid: card for nid, (card, at) in self._received.items() if at > since or nid in kept
        }
