"""The consensus process's loop: its sockets, wakeups and timers, and how asyncio shares it."""

import asyncio
import os
import socket
import struct
from random import Random

import pytest

from pyraft_fast._consensus.event_loop import ConsensusLoop
from pyraft_fast._native._poller import SocketTransport
from pyraft_fast._native._system import make_wakeup, wake
from tests.support.platform import LINUX_ONLY

pytestmark = LINUX_ONLY


@pytest.fixture
def loop():
    made = ConsensusLoop()
    made.errors = []
    made.set_exception_handler(lambda _, context: made.errors.append(context.get("exception")))
    yield made
    made.close()
    assert not made.errors


def run(loop, work):
    return loop.run_until_complete(asyncio.wait_for(work, 20))


class End(asyncio.BufferedProtocol):
    def __init__(self, loop):
        self.buffer, self.received = bytearray(4096), bytearray()
        self.made, self.lost = loop.create_future(), loop.create_future()

    def connection_made(self, transport):
        self.transport = transport
        self.made.set_result(None)

    def get_buffer(self, sizehint):
        return self.buffer

    def buffer_updated(self, count):
        self.received += self.buffer[:count]

    def connection_lost(self, error):
        self.lost.set_result(error)


async def connected(loop):
    near, far = End(loop), End(loop)
    server = await loop.create_server(lambda: far, "127.0.0.1", 0)
    await loop.create_connection(lambda: near, *server.sockets[0].getsockname())
    await far.made
    server.close()
    assert type(near.transport) is type(far.transport) is SocketTransport
    return near, far


def test_everything_written_before_close_arrives_in_order(loop):
    near, far = run(loop, connected(loop))
    rng = Random(1)
    parts = [rng.randbytes(rng.choice((0, 1, 100, 200_000))) for _ in range(300)]
    far.transport.pause_reading()
    near.transport.writelines(parts[:150])
    for part in parts[150:]:
        near.transport.write(memoryview(part))
    assert near.transport.get_write_buffer_size() and not near.transport.send_if_idle([b"x"])
    near.transport.close()
    near.transport.write(b"too late")
    far.transport.resume_reading()
    assert run(loop, asyncio.gather(near.lost, far.lost)) == [None, None]
    assert far.received == b"".join(parts)


def test_a_reset_ends_a_connection_that_only_waits_to_write(loop):
    near, far = run(loop, connected(loop))
    near.transport.pause_reading()
    far.transport.pause_reading()
    near.transport.write(bytes(32 << 20))
    linger = struct.pack("ii", 1, 0)
    far.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
    far.transport.abort()
    assert isinstance(run(loop, near.lost), ConnectionError)
    assert near.transport.is_closing() and not near.transport.get_write_buffer_size()
    assert near.transport.get_extra_info("socket").fileno() == -1


def test_an_exception_of_a_protocol_is_reported_and_ends_its_connection(loop):
    near, far = run(loop, connected(loop))
    far.buffer_updated = lambda count: 1 / 0
    near.transport.write(b"x")
    error, _ = run(loop, asyncio.gather(far.lost, near.lost))
    assert isinstance(error, ZeroDivisionError) and loop.errors.pop() is error


def test_every_signal_of_a_wakeup_is_heard_although_it_is_never_reset(loop):
    wakeup, heard = make_wakeup(), asyncio.Queue()
    wake(wakeup)
    loop.poller.add_wakeup(wakeup, lambda: heard.put_nowait(None))
    for _ in range(3):
        run(loop, heard.get())
        assert heard.empty()
        wake(wakeup)
    loop.poller.remove_wakeup(wakeup)
    run(loop, asyncio.sleep(0))
    assert heard.empty()
    os.close(wakeup)


def test_a_timer_runs_on_time_unless_it_is_cancelled(loop):
    poller, done = loop.poller, loop.create_future()
    due = poller.time() + 0.02
    cancelled = poller.timer(lambda: done.set_result(0.0))
    cancelled.set(due - 0.01)
    cancelled.cancel()
    moved = poller.timer(lambda: done.set_result(poller.time()))
    moved.set(due - 0.01)
    moved.set(due)
    assert due <= run(loop, done) < due + 10


def test_a_timer_of_asyncio_that_a_callback_sets_ends_the_wait(loop):
    done, began = loop.create_future(), loop.time()
    loop.poller.timer(lambda: loop.call_later(0.01, done.set_result, None)).set(began + 0.01)
    run(loop, done)
    assert loop.time() - began < 10


def test_a_callback_that_always_schedules_itself_starves_nothing(loop):
    def again():
        loop.poller.call_soon(again)

    again()
    near, far = run(loop, connected(loop))
    near.transport.close()
    run(loop, asyncio.gather(far.lost, loop.run_in_executor(None, int)))
