"""Nodes for tests of links and joining. Each has a peer port, and records its links' events."""

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable, Coroutine

from pyraft_fast._config.address import Address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.membership.join import Joiner
from pyraft_fast._consensus.transport.dialer import look_up
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.handshake import Authenticator
from pyraft_fast._consensus.transport.identity import (
    Hello,
    Identity,
    Refusal,
    StartInfo,
    judge_hello,
)
from pyraft_fast._consensus.transport.peers import LinkTarget, PeerLinks
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._consensus.transport.server import PeerServer
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast.errors import ProtocolError

WAIT_SECONDS = 20.0
LookUp = Callable[[str], Awaitable[list[Address]]]


async def until(condition: Callable[[], object]) -> None:
    async def poll() -> None:
        while not condition():
            await asyncio.sleep(0.002)

    await asyncio.wait_for(poll(), WAIT_SECONDS)


def port_pair() -> tuple[socket.socket, int]:
    """A listening peer socket and the client port below it."""
    listener = socket.create_server(("127.0.0.1", 0))
    return listener, listener.getsockname()[1] - 1


class Host:
    """A node that records what its links tell it."""

    def __init__(self, nid: str, cluster: int = 5, incarnation: int = 0) -> None:
        self.listener, self.port = port_pair()
        incarnation = incarnation or ord(nid[-1])
        self._identity = Identity(cluster, nid, f"127.0.0.1:{self.port}", incarnation)
        self.removed: tuple[int, ...] = ()
        self.auth: Authenticator | None = None
        self.frames: list[tuple[str, int, object, bytes]] = []
        self.parts: list[Identity] = []
        self.up: list[str] = []
        self.down: list[str] = []
        self.refusals: list[Refusal] = []
        self.lines: list[str] = []
        self.crashes: list[BaseException] = []
        self.answers: Callable[[str, dict[str, object]], dict[str, object]] | None = None
        self.server = PeerServer(self)
        self.links = PeerLinks(self, random.Random(1))

    async def start(self) -> None:
        await self.server.start(self.listener)

    def close(self) -> None:
        self.links.close()
        self.server.close()
        self.listener.close()

    @property
    def identity(self) -> Identity:
        return self._identity

    @property
    def target(self) -> LinkTarget:
        return LinkTarget(self._identity.nid, self._identity.addr, self._identity.incarnation)

    @property
    def start_info(self) -> StartInfo:
        return StartInfo()

    def judge(self, hello: Hello) -> Refusal | None:
        return judge_hello(self._identity, hello, self.removed)

    def may_dial(self, address: str) -> bool:
        return True

    def caller_up(self, caller: Caller) -> None:
        self.lines.append(f"called by {caller.nid}")

    def peer_frame(self, caller: Caller, frame: Frame) -> None:
        if frame.type == FrameType.REFUSE:
            raise ProtocolError("told to refuse")
        self.frames.append((caller.nid, frame.type, frame.header, bytes(frame.body)))

    def peer_part(self, caller: Caller) -> None:
        self.parts.append(caller)

    def link_up(self, nid: str) -> None:
        self.up.append(nid)

    def link_down(self, nid: str) -> None:
        self.down.append(nid)

    def link_refused(self, nid: str, refusal: Refusal) -> None:
        self.refusals.append(refusal)

    async def answer(self, op: str, args: dict[str, object]) -> dict[str, object]:
        assert self.answers is not None
        return self.answers(op, args)

    def log(self, level: int, text: str) -> None:
        self.lines.append(text)

    def crash(self, error: BaseException) -> None:
        self.crashes.append(error)


def run_with(hosts: list[Host], test: Callable[[], Coroutine[object, object, None]]) -> None:
    async def main() -> None:
        for host in hosts:
            await host.start()
        try:
            await test()
        finally:
            for host in hosts:
                host.close()
            await asyncio.sleep(0)
        for host in hosts:
            assert host.crashes == []

    asyncio.run(main())


def make_joiner(
    host: Host, others: list[Host], look_up: LookUp = look_up, **settings: object
) -> Joiner:
    """Return a joiner that asks `others`, and answers when it is asked."""
    fresh = host.identity._replace(cluster=0)
    listed = {f"__TEMP_{other.identity.addr}__": other.identity.addr for other in others}
    given = Settings.from_serving(
        {"nid": fresh.nid, "addr": fresh.addr, "ensemble": listed, **settings}
    )
    joiner = Joiner(fresh, given, random.Random(2), host.log, look_up)
    host.answers = lambda op, args: joiner.answer().value()
    return joiner


def message(number: int, body: bytes = b"") -> list[bytes]:
    return [encode_frame(FrameType.MESSAGE, {"n": number}, len(body)), body]
