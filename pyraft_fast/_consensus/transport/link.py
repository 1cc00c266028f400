"""The link to another member: one outgoing connection, which a task keeps redialling.

A member may move. So besides the address in the membership, a link tries the one from that node's
latest greeting and any hints found at startup.
"""

import asyncio
import logging
import random
from typing import Final

from pyraft_fast._base.serialization import convert
from pyraft_fast._config.address import Address, is_loopback
from pyraft_fast._consensus.tasks import spawn
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.dialer import Unreachable, connect, look_up
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import REFUSED_JOINING, Hello, PeerHost, Refusal
from pyraft_fast._consensus.transport.replies import ReplyProtocol
from pyraft_fast._consensus.transport.sender import FrameSender, LinkTarget
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast._security.certificates import reason_of
from pyraft_fast.errors import ProtocolError

WELCOME_SECONDS_MAX: Final = 2.0
BACKOFF_SECONDS_MIN: Final = 0.03
BACKOFF_SECONDS_MAX: Final = 1.0
# The longest pause while nothing listens at a member's address. A node that has lost its files
# listens for these calls (`membership.former_cluster`), so every lone new node waits twice as long.
REDIAL_SECONDS_MAX: Final = 0.5
LOOPBACK_REDIAL_SECONDS_MAX: Final = 0.1
OVERDUE_SECONDS: Final = 0.1  # that a dial may go on after the peer has called us
SAME_TROUBLE_SECONDS: Final = 30.0  # one log line per link and reason in this time


def redial_seconds_max(address: str) -> float:
    """The longest pause, before jitter, between two attempts to connect to `address`."""
    is_local = is_loopback(address.rpartition(":")[0].strip("[]"))
    return LOOPBACK_REDIAL_SECONDS_MAX if is_local else REDIAL_SECONDS_MAX


class _Channel(ReplyProtocol):
    """A link's connection. It reads the answer to the greeting, and then waits for the close."""

    def __init__(self) -> None:
        super().__init__()
        loop = asyncio.get_running_loop()
        self.welcome: asyncio.Future[Refusal | Exception | None] = loop.create_future()
        self.lost: asyncio.Future[None] = loop.create_future()

    def on_frame(self, frame: Frame) -> None:
        if self.welcome.done():
            raise ProtocolError("the called node sent an unexpected message")
        self.welcome.set_result(_read_welcome(frame.type, frame.header))

    def connection_lost(self, error: Exception | None) -> None:
        self.fail(Unreachable(reason_of(error)))

    def fail(self, error: Exception) -> None:
        if not self.welcome.done():
            self.welcome.set_result(error)
        if not self.lost.done():
            self.lost.set_result(None)


def _read_welcome(kind: int, header: object) -> Refusal | None:
    if kind == FrameType.WELCOME:
        return None
    if kind != FrameType.REFUSE:
        raise ProtocolError("the called node sent an unexpected reply to the greeting")
    return convert(header, Refusal, "a refusal")


class PeerLink:
    """The link to one member. Frames are sent through its `outlet`."""

    def __init__(self, host: PeerHost, target: LinkTarget, rng: random.Random) -> None:
        self.target = target
        self.hints: list[str] = []
        self.outlet = FrameSender(self._cut)
        self._host = host
        self._rng = rng
        self._kick = asyncio.Event()
        self._opening: _Channel | None = None  # the one that is being connected
        self._is_redialling = False  # the task is cancelled only to end that attempt
        self._dialled = ""  # the address of the latest attempt
        self._trouble = ThrottledLog(host.log, SAME_TROUBLE_SECONDS)
        self._task = spawn(self._run(), host.crash)

    def aim(self, target: LinkTarget, hint: str | None) -> None:
        self.target = target
        self.hints = [] if hint is None or hint == target.addr else [hint]

    def kick(self) -> None:
        """Dial now instead of waiting for the next attempt, because the peer is known to be up."""
        self._kick.set()
        if self._opening is not None:
            asyncio.get_running_loop().call_later(OVERDUE_SECONDS, self._redial, self._opening)

    def leave_unless_at(self, address: str) -> None:
        """Drop a connection to another address. The kernel keeps it open for a frozen process."""
        if address != self._dialled:
            self.replace(f"the peer is at {address} now")

    def replace(self, why: str) -> None:
        """Drop the connection, if there is one, and dial again."""
        if self.outlet.is_open:
            self._drop(logging.INFO, why)

    def _redial(self, channel: _Channel) -> None:
        """A dial that began while the peer's machine was down would wait for its timeout."""
        if channel is self._opening:
            self._opening, self._is_redialling = None, True
            self._task.cancel()

    def close(self) -> None:
        """Stop dialling and close the link. Queued data are still sent if possible."""
        self._opening, self._is_redialling = None, False
        self._task.cancel()
        transport = self.outlet.shut()
        if transport is not None:
            transport.close()

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()
        backoff = BACKOFF_SECONDS_MIN
        attempt = 0
        while True:
            addresses = list(dict.fromkeys([*self.hints, self.target.addr]))
            address = self._dialled = addresses[attempt % len(addresses)]
            attempt += 1

            try:
                began = loop.time()
                if await self._dial(address):
                    attempt = 0
                    # Short-lived links keep backing off.
                    if loop.time() - began > BACKOFF_SECONDS_MAX:
                        backoff = BACKOFF_SECONDS_MIN
            except asyncio.CancelledError:
                if not self._is_redialling:
                    raise
                self._is_redialling, attempt = False, 0
                continue
            except (Unreachable, ProtocolError) as error:
                self._trouble.log(logging.INFO, f"no link to {self.target.nid}: {error}")
                if isinstance(error.__cause__, OSError):  # no connection, so it has cost little
                    backoff = min(backoff, redial_seconds_max(address))

            self._kick.clear()
            pause = backoff * self._rng.uniform(0.5, 1.5)
            backoff = min(backoff * 2, BACKOFF_SECONDS_MAX)
            try:
                await asyncio.wait_for(self._kick.wait(), pause)
                backoff = BACKOFF_SECONDS_MIN
            except TimeoutError:
                continue

    async def _dial(self, address: str) -> bool:
        """Try each IP of `address` until a link is up, and return True when that link ends.

        A name may have IPs that nothing listens on, such as IPv6 next to IPv4. If all fail, the
        last error is raised.
        """
        if not self._host.may_dial(address):
            raise Unreachable(f"this node has a new address, and -e does not list {address}")
        trouble: Unreachable | ProtocolError | None = None
        for client_address in await look_up(address):
            try:
                if await self._call(client_address):
                    return True
            except (Unreachable, ProtocolError) as error:
                trouble = error
        try:
            if trouble is not None:
                raise trouble
        finally:
            trouble = None  # its traceback has this frame, and cycles are rarely collected here
        return False

    async def _call(self, client_address: Address) -> bool:
        """Connect, greet, and wait until the link closes. Returns False if it is refused."""
        channel = self._opening = _Channel()
        try:
            transport, _ = await connect(channel, client_address, self._host.auth, self.target.nid)
        finally:
            self._opening = None
        try:
            if not await self._greet(transport, channel):
                return False
            await self._live(transport, channel)
            return True
        finally:
            if not transport.is_closing():  # otherwise let the last frames drain
                transport.abort()

    async def _greet(self, transport: asyncio.Transport, channel: _Channel) -> bool:
        if transport.is_closing():
            raise Unreachable("the connection closed at once")
        host, target = self._host, self.target
        hello = Hello(host.identity, target.nid, target.incarnation, host.start_info)
        transport.write(encode_frame(FrameType.HELLO, hello.header()))
        try:
            refusal = await asyncio.wait_for(channel.welcome, WELCOME_SECONDS_MAX)
        except TimeoutError as error:
            raise Unreachable("it does not answer the greeting") from error
        if isinstance(refusal, Exception):
            raise refusal
        if refusal is not None:
            level = logging.INFO if refusal.code == REFUSED_JOINING else logging.WARNING
            self._trouble.log(level, f"link to {self.target.nid} refused: {refusal.reason}")
            self._host.link_refused(self.target.nid, refusal)
        return refusal is None

    async def _live(self, transport: asyncio.Transport, channel: _Channel) -> None:
        self.outlet.open(transport)
        self._trouble.forget()
        self._host.log(logging.INFO, f"link to {self.target.nid} at {self._dialled} is up")
        self._host.link_up(self.target.nid)
        try:
            await channel.lost
        finally:
            if self.outlet.shut() is not None:
                self._host.log(logging.INFO, f"link to {self.target.nid} is down")
                self._host.link_down(self.target.nid)

    def _cut(self) -> None:
        """Drop the link because its queue is full and not draining."""
        self._drop(logging.WARNING, "the peer is not reading")

    def _drop(self, level: int, why: str) -> None:
        self._host.log(level, f"link to {self.target.nid} closed: {why}")
        transport = self.outlet.shut()
        self._host.link_down(self.target.nid)
        if transport is not None:
            transport.abort()
