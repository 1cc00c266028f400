"""The receiving half of a link: bytes of one accepted connection in, frames out."""

from __future__ import annotations

from collections.abc import Callable

from pyraft_fast._consensus.transport.identity import Identity, PeerHost
from pyraft_fast._native._wire import Frame, FrameReader


class Receiver(FrameReader):
    """Passes frames to `first` until the caller has greeted, and to the node afterwards.

    Any exception goes to `failed`.
    """

    def __init__(
        self,
        host: PeerHost,
        first: Callable[[Frame], None],
        failed: Callable[[Exception], None],
    ) -> None:
        FrameReader.__init__(self)
        self.caller: Identity | None = None  # once it has greeted
        self.is_open = True
        self._host = host
        self._first = first
        self._failed = failed

    def close(self) -> None:
        """Drop the callbacks of a closed connection, so that no cycle keeps its buffer alive."""
        self.is_open = False
        self._first = self._failed = _nobody

    def buffer_updated(self, count: int) -> None:
        """Handle the frames that these bytes complete."""
        try:
            FrameReader.buffer_updated(self, count)
            is_part = True
            while (frame := self.next_frame()) is not None:
                is_part = False
                if not self.is_open:
                    return
                if self.caller is None:
                    self._first(frame)
                else:
                    self._host.peer_frame(self.caller, frame)
            if is_part and self.caller is not None:
                self._host.peer_part(self.caller)
        except Exception as error:
            self._failed(error)


def _nobody(_: object) -> None:
    """Do nothing."""
