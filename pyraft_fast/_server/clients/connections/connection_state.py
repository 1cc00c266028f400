"""The states of a client's connection, and the events that change them. It does no I/O.

A connection is in one `ConnectionPhase` of its life, and moves only to the right:

    OPEN ─► DISCARDING ─► CLOSING ─► CLOSED

While it is open, its next command may have to wait, for a `WaitReason`:

    reason     cause                                              what ends it
    ANSWERS    it must not be in flight with earlier commands,    an answer
               or too many of those are
    WINDOW     its `Window` is full                               an answer
    GATE       the gate has said WAIT                             `Front.resume`, within 50 ms
    PROPOSER   too many batches are unsent                        `Front.resume`
    BLOCKED    the running command, such as SUBSCRIBE, has        `unblock`
               no answer yet
    PARKED     the same for one that may wait indefinitely,       `unblock`
               such as BLPOP

The first four are only the result of the dispatcher's last attempt, and it may try again at any
time. The last two forbid that.

Two things can happen in any of those states, because the client decides them. It can fall behind in
reading its replies, which stops its commands until it has caught up. And it can end its input, as
`printf ... | nc` does, and still expect its answers.
"""

from enum import Enum, auto
from typing import Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._server.clients.connections.parked import Parked
from pyraft_fast.errors import check

READ_AHEAD_BYTES: Final = 64 * KIB


class ConnectionPhase(Enum):
    """How far a connection is from its end."""

    OPEN = auto()
    # It takes no more commands, but still reads its input and drops it. Many clients read an error
    # only once they have sent everything, and would otherwise see a broken connection instead.
    DISCARDING = auto()
    CLOSING = auto()  # it reads nothing, and closes when the answers that are due have left
    CLOSED = auto()


class WaitReason(Enum):
    """Why a connection's next command is not dispatched; see the table above."""

    NOTHING = auto()
    ANSWERS = auto()
    WINDOW = auto()
    GATE = auto()
    PROPOSER = auto()
    BLOCKED = auto()
    PARKED = auto()


# Looking a member up in its class is slow, so hot code uses these names.
NOTHING: Final = WaitReason.NOTHING
GATE: Final = WaitReason.GATE
BLOCKED: Final = WaitReason.BLOCKED
PARKED: Final = WaitReason.PARKED


class ConnectionState:
    """Other objects read these attributes, and change them only by reporting an event."""

    def __init__(self) -> None:
        self.phase = ConnectionPhase.OPEN
        self.is_open = True  # `phase` is OPEN
        self.wait = NOTHING
        self.is_blocked = False  # `wait` is BLOCKED or PARKED
        self.parked: Parked | None = None  # the running command's reply, while PARKED
        self.is_behind = False  # too much of its output is unread or unconfirmed
        self._is_unread = False
        self._is_unconfirmed = False
        self.has_ended = False  # the client sends no more
        self.discard_bytes = 0  # while DISCARDING, the input that may still come

    # Questions

    def may_dispatch(self) -> bool:
        """Whether the dispatcher may try the next command."""
        return self.is_open and not (self.is_blocked or self.is_behind)

    def wants_input(self, is_authenticated: bool, unparsed_bytes: int) -> bool:
        """Whether an open connection should read from its socket."""
        if self.parked is not None:
            return True  # we must notice if it disconnects
        if self.is_behind:
            # A client may write a whole pipeline before it reads any reply, once it has logged in.
            return is_authenticated
        if self.wait is NOTHING:
            return True
        # In an outage, the commands behind a full window time out together. That works only for
        # those that we have, since nobody knows how long the others have been in the socket.
        return self.wait is WaitReason.WINDOW and unparsed_bytes < READ_AHEAD_BYTES

    def awaits_input(self) -> bool:
        """Whether the socket must stay open, because its client is probably still sending."""
        return self.phase is ConnectionPhase.DISCARDING and (
            self.is_behind or self.discard_bytes > 0
        )

    # Events of the commands

    def retry(self) -> None:
        """The dispatcher makes another attempt."""
        self._change_wait(NOTHING)

    def wait_for(self, reason: WaitReason) -> None:
        """The dispatcher's attempt has ended, because further commands must wait."""
        self._change_wait(reason)

    def block(self, parked: Parked | None = None) -> None:
        """The running command will be answered later, and further ones must wait for that."""
        self._change_wait(BLOCKED)
        self.is_blocked = True
        if parked is not None:
            self.park(parked)

    def park(self, parked: Parked) -> None:
        """The command that blocks the connection may wait indefinitely."""
        self.wait = PARKED
        self.parked = parked

    def unblock(self) -> None:
        """The running command has its answer."""
        self.is_blocked = False
        self.parked = None
        self.wait = NOTHING

    def _change_wait(self, wait: WaitReason) -> None:
        if self.is_blocked:
            check(False, "only its answer ends a blocked command", self.wait, wait)
        self.wait = wait

    # Events of the client

    def fall_behind(self) -> None:
        """The transport has too much unsent output."""
        self._is_unread = True
        self.is_behind = True

    def catch_up(self) -> None:
        """The client has read enough of it."""
        self._is_unread = False
        self.is_behind = self._is_unconfirmed

    def set_unconfirmed(self, is_too_much: bool) -> None:
        """Say whether too much output waits for a majority's confirmation."""
        self._is_unconfirmed = is_too_much
        self.is_behind = is_too_much or self._is_unread

    def end_input(self) -> None:
        """The client has closed its sending side."""
        self.has_ended = True

    # Events of the end

    def begin_discarding(self, discard_bytes: int) -> None:
        """Take no more commands, but receive up to `discard_bytes` more before closing."""
        if self.is_open:
            self._enter(ConnectionPhase.DISCARDING)
            self.discard_bytes = discard_bytes

    def discarded(self, size: int) -> None:
        """So many bytes have arrived and were dropped."""
        self.discard_bytes = max(self.discard_bytes - size, 0)

    def begin_closing(self) -> None:
        """Take no more commands, and no more input."""
        if self.phase is not ConnectionPhase.CLOSED:
            self._enter(ConnectionPhase.CLOSING)

    def closed(self) -> None:
        """The socket is gone."""
        self._enter(ConnectionPhase.CLOSED)

    def _enter(self, phase: ConnectionPhase) -> None:
        self.phase = phase
        self.is_open = False
