"""The receiving half of a link: bytes of one accepted connection in, frames out."""

from collections.abc import Callable

from pyraft_fast._native._wire import Frame, FrameReader


class Caller:
    """A node that has opened its link to this one. Its last frame came at loop time `heard_at`."""

    def __init__(self, nid: str, addr: str, incarnation: int) -> None:
        self.nid = nid
        self.addr = addr
        self.incarnation = incarnation
        self.heard_at = 0.0


class Receiver(FrameReader):
    """Passes frames to `first` until the caller has greeted, and to the node afterwards.

    Any exception goes to `failed`.
    """

    def __init__(self, first: Callable[[Frame], None], failed: Callable[[Exception], None]) -> None:
        FrameReader.__init__(self)
        self.is_open = True
        self._caller: Caller | None = None
        self._first = first
        self._failed = failed

    def link(
        self,
        caller: Caller,
        on_frame: Callable[[Caller, Frame], None],
        on_part: Callable[[Caller], None],
    ) -> None:
        """The caller has greeted. `on_part` hears of bytes that complete no frame."""
        self._caller, self._on_frame, self._on_part = caller, on_frame, on_part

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
                if self._caller is None:
                    self._first(frame)
                else:
                    self._on_frame(self._caller, frame)
            if is_part and self._caller is not None:
                self._on_part(self._caller)
        except Exception as error:
            self._failed(error)


def _nobody(_: object) -> None:
    """Do nothing."""
