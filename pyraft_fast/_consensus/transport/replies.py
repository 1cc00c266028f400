"""Reading replies on a connection that this node opened to another node."""

import asyncio
from functools import cached_property

from pyraft_fast._native._wire import Frame, FrameReader
from pyraft_fast.errors import ProtocolError


class ReplyProtocol(asyncio.BufferedProtocol):
    """Passes each complete frame to `on_frame`, and any ProtocolError to `fail`."""

    @cached_property
    def _reader(self) -> FrameReader:
        """Made at the first reply. A failed dial's traceback would keep its buffer alive."""
        return FrameReader()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self._reader.buffer_updated(nbytes)
        try:
            for frame in self._reader.frames():
                self.on_frame(frame)
        except ProtocolError as error:
            self.fail(error)

    def on_frame(self, frame: Frame) -> None:
        """Handle a frame. Raises ProtocolError."""
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        """Handle the failure of the connection."""
        raise NotImplementedError
