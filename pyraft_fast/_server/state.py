"""Whether a shard has started, is stopping, or has failed."""

from __future__ import annotations

from pyraft_fast._commands.gate import Gate
from pyraft_fast._server.host import Host
from pyraft_fast._server.shard.turn import Turn
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future


class Lifecycle:
    """Loop thread only. Other threads may read its attributes, and ask `is_ending`."""

    def __init__(self, host: Host, gate: Gate, turn: Turn) -> None:
        self._host = host
        self._gate = gate
        self._turn = turn
        self.started = Future(("start",))
        self.is_stopping = False

    def is_ending(self) -> bool:
        """Whether no more commands are taken."""
        return self.is_stopping or not self._turn.is_sound()

    def fail(self, text: str, status: int) -> None:
        """Stop the node with an error. Only the first call counts."""
        if self._turn.has_failed:
            return
        self._turn.has_failed = self._gate.loading = True
        if self.is_stopping:  # it stops anyway, but must apply and save nothing more
            self._host.log_error(text)
        elif not self.started.done():
            self.started.set(RaftException(text))
        else:
            self._host.fail(text, status)
