"""Writing answers straight into a socket."""

import contextlib
import socket
from random import Random

from pyraft_fast._native._system import send_some


def test_what_the_socket_does_not_take_stays_in_order():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setblocking(False)
        theirs.setblocking(False)
        data = Random(1).randbytes(4_000_000)
        out, received = bytearray(data), bytearray()
        assert 0 < send_some(ours.fileno(), out) < len(data)
        assert send_some(ours.fileno(), out) == 0
        while len(received) < len(data):
            with contextlib.suppress(BlockingIOError):
                received += theirs.recv(len(data))
            send_some(ours.fileno(), out)
        assert (received, out) == (data, b"")


def test_a_closed_socket_takes_nothing():
    ours, theirs = socket.socketpair()
    theirs.close()
    with ours:
        out = bytearray(b"+OK\r\n")
        assert (send_some(ours.fileno(), out), out) == (0, b"+OK\r\n")


def test_only_a_small_buffer_keeps_its_memory():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        small, large = bytearray(1000), bytearray(6000)
        for out in (small, large):
            send_some(ours.fileno(), out)
        assert small == large == b""
        assert large.__alloc__() < 1000 <= small.__alloc__()
