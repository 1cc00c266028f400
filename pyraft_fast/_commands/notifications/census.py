"""Counts the subscribers of the whole cluster for PUBSUB, by asking the other nodes.

Questions and answers travel as notes beside the log, so subscribing costs no log entry. A node that
does not answer in time is left out: it is probably down, and its subscribers with it.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import count
from typing import Annotated, Any, Final, NamedTuple

from pyraft_fast._base.limits import DIGESTS_BYTES_MAX
from pyraft_fast._base.serialization import convert, one_of
from pyraft_fast._commands.notifications.channels import KINDS, Channels, Query
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._store.words import Reply
from pyraft_fast.errors import ProtocolError
from pyraft_fast.future import Future

QUESTION, ANSWER = NOTES = 4, 5  # kinds of notes
VERSION: Final = 2
ANSWER_SECONDS: Final = 0.5
PIECE_BYTES: Final = DIGESTS_BYTES_MAX - 64
PIECES_MAX: Final = 1024
_PIECE: Final = tuple[int, object, int, int, bytes]  # kind, version, number, count, data
_QUESTION: Final = tuple[int, Annotated[str, one_of(KINDS)], str, list[str] | None]


class Poll(NamedTuple):
    """A question that waits for answers."""

    missing: set[str]
    counts: Counter[str]
    reply: Callable[[Any], Any]
    future: Future


class Census:
    """Counts subscribers on all nodes. Loop thread only.

    `peers` names the nodes to ask, and `send` sends a note to one.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        channels: Channels,
        peers: Callable[[], list[str]],
        send: Callable[[str, bytes], None],
    ) -> None:
        self._loop = loop
        self._channels = channels
        self._peers = peers
        self._send = send
        self._numbers = count()
        self._polls: dict[int, Poll] = {}
        self._pieces: dict[str, list[bytes]] = {}  # of the note that each node is sending

    def answer(self, query: Query, reply: Callable[[Counter[str]], Reply]) -> Reply | Future:
        """`reply` of the counts of all nodes, or a future of it if other nodes have to be asked."""
        poll = Poll(set(self._peers()), Counter(self._channels.count(query)), reply, Future())
        if not poll.missing:
            return reply(poll.counts)
        number = next(self._numbers)
        self._polls[number] = poll
        self._loop.call_later(ANSWER_SECONDS, self._finish, number)
        for nid in sorted(poll.missing):
            self._send_pieces(nid, QUESTION, [number, *query])
        return poll.future

    def receive(self, nid: str, note: bytes) -> bool:
        """Take a note from another node; False if it is about something else."""
        try:
            kind, _, at, total, piece = convert(unpackb(note), _PIECE, "a note")
            if kind not in NOTES:
                return False
            pieces = self._pieces.pop(nid, []) if at else []
            if at == len(pieces) < PIECES_MAX:  # otherwise a piece was lost
                self._pieces[nid] = [*pieces, piece]
                if at + 1 == total:
                    self._handle(nid, kind, unpackb(b"".join(self._pieces.pop(nid))))
        except ProtocolError:
            return False  # the next reader of notes takes it, or reports it
        return True

    def _handle(self, nid: str, kind: int, message: object) -> None:
        if kind == QUESTION:
            number, sort, pattern, names = convert(message, _QUESTION, "a question")
            counts = self._channels.count(Query(sort, pattern, names))
            self._send_pieces(nid, ANSWER, [number, counts])
            return
        number, counts = convert(message, tuple[int, dict[str, int]], "an answer")
        poll = self._polls.get(number)
        if poll is not None and nid in poll.missing:
            poll.missing.remove(nid)
            poll.counts.update(counts)
            if not poll.missing:
                self._finish(number)

    def _send_pieces(self, nid: str, kind: int, message: list[object]) -> None:
        data = packb(message)
        starts = range(0, len(data), PIECE_BYTES)
        for at, start in enumerate(starts):
            piece = data[start : start + PIECE_BYTES]
            self._send(nid, packb([kind, VERSION, at, len(starts), piece]))

    def _finish(self, number: int) -> None:
        poll = self._polls.pop(number, None)
        if poll is not None:
            poll.future.set(poll.reply(poll.counts))
