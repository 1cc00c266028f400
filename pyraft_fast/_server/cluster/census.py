"""Counts the subscribers of the whole cluster for PUBSUB, by asking the other nodes.

Questions and answers travel as notes beside the log, so subscribing costs no log entry. A node that
does not answer in time is left out: it is probably down, and its subscribers with it.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import count
from typing import Annotated, Any, Final, NamedTuple

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._base.serialization import convert, one_of
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._store.channels import KINDS, Channels, Query
from pyraft_fast._store.words import Reply
from pyraft_fast.future import Future

ANSWER_SECONDS: Final = 0.5
PIECE_BYTES: Final = NOTE_BYTES_MAX - 64
PIECES_MAX: Final = 1024
_PIECE: Final = tuple[int, int, bytes]  # number, count, data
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
            self._send_pieces(nid, NoteKind.CENSUS_QUESTION, [number, *query])
        return poll.future

    def receive_question(self, nid: str, note: bytes) -> None:
        """Take a piece of a question, and answer after the last one. Raises ProtocolError."""
        if (message := self._assemble(nid, note)) is None:
            return
        number, sort, pattern, names = convert(unpackb(message), _QUESTION, "a question")
        counts = self._channels.count(Query(sort, pattern, names))
        self._send_pieces(nid, NoteKind.CENSUS_ANSWER, [number, counts])

    def receive_answer(self, nid: str, note: bytes) -> None:
        """Take a piece of an answer. Raises ProtocolError."""
        if (message := self._assemble(nid, note)) is None:
            return
        number, counts = convert(unpackb(message), tuple[int, dict[str, int]], "an answer")
        poll = self._polls.get(number)
        if poll is not None and nid in poll.missing:
            poll.missing.remove(nid)
            poll.counts.update(counts)
            if not poll.missing:
                self._finish(number)

    def _assemble(self, nid: str, note: bytes) -> bytes | None:
        """Keep the piece in `note`, and return the whole message if it was the last."""
        at, total, piece = convert(unpackb(note)[2:], _PIECE, "a note about subscribers")
        pieces = self._pieces.pop(nid, []) if at else []
        if at == len(pieces) < PIECES_MAX:  # otherwise a piece was lost
            self._pieces[nid] = [*pieces, piece]
            if at + 1 == total:
                return b"".join(self._pieces.pop(nid))
        return None

    def _send_pieces(self, nid: str, kind: NoteKind, message: list[object]) -> None:
        data = packb(message)
        starts = range(0, len(data), PIECE_BYTES)
        for at, start in enumerate(starts):
            piece = data[start : start + PIECE_BYTES]
            self._send(nid, packb([*kind, at, len(starts), piece]))

    def _finish(self, number: int) -> None:
        poll = self._polls.pop(number, None)
        if poll is not None:
            poll.future.set(poll.reply(poll.counts))
