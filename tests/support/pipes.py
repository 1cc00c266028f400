"""Helps tests that stand at one end of the pipe between a node's processes."""

from pyraft_fast._ipc.pipe import Decoder


def feed(decoder: Decoder, data: bytes | bytearray | memoryview) -> None:
    """Pass bytes to a decoder as a socket would."""
    left = memoryview(data)
    while left:
        buffer = decoder.get_buffer()
        count = min(len(buffer), len(left))
        buffer[:count] = left[:count]
        decoder.buffer_updated(count)
        left = left[count:]
