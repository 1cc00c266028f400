"""Open connections to other nodes, with a fresh name lookup and a timeout for every step.

`ask` sends a one-shot request. Nodes use it before they have links (to join), and to forward
membership changes to the leader. A name may resolve to several machines, so `look_up` returns all.
"""

import asyncio
import socket
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._base.serialization import convert
from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._consensus.transport.frames import FrameType, Response
from pyraft_fast._consensus.transport.handshake import Authenticator, ClientHandshake, Unproven
from pyraft_fast._consensus.transport.replies import ReplyProtocol
from pyraft_fast._native._wire import VERSION, Frame, encode_frame
from pyraft_fast._runtime.platform import limit_send_queue
from pyraft_fast._security.secrets import ADD_SECRET
from pyraft_fast.errors import (
    ClusterDown,
    ConfigError,
    MembershipError,
    ProtocolError,
    RaftException,
    RunsTwice,
    TryAgain,
    Uncertain,
)

CONNECT_SECONDS_MAX: Final = 1.5
PROOF_SECONDS_MAX: Final = 2.0
LOOKUP_SECONDS_MAX: Final = 5.0
USER_TIMEOUT_MS: Final = 3000  # close a connection whose data go unacknowledged this long
NOT_SENT_BYTES_MAX: Final = 256 * KIB  # a short kernel queue lets us see whether data move
# In the answer of a node that has taken over a member's address. No release has a code for it.
OTHER_CLUSTER: Final = "belongs to a different cluster"


class Unreachable(RaftException):
    """A node did not answer. This says nothing about its state."""


class Unanswered(Unreachable):
    """The request was sent, so the node may still act on it."""


async def look_up(text: str) -> list[Address]:
    """Resolve `host:port` to distinct client addresses with IPs.

    Raises Unreachable if the name does not resolve.
    """
    try:
        address = parse_address(text)
    except ConfigError as error:
        raise Unreachable(str(error)) from error
    loop = asyncio.get_running_loop()
    try:
        found = await asyncio.wait_for(
            loop.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM),
            LOOKUP_SECONDS_MAX,
        )
    except (TimeoutError, OSError, UnicodeError) as error:
        raise Unreachable(f"{address.host} cannot be looked up: {error}") from error
    hosts = dict.fromkeys(str(info[4][0]) for info in found)
    return [Address(host, address.port) for host in hosts]


async def connect[Connected: asyncio.BaseProtocol](
    protocol: Connected, client_address: Address, auth: Authenticator | None = None, to: str = ""
) -> tuple[asyncio.Transport, Connected]:
    """Connect `protocol` to the peer port of `client_address`, which must have an IP.

    With an `auth`, both sides authenticate first. `to` is the expected node id, if known. Raises
    Unreachable on failure or timeout.
    """
    if auth is None:
        return await _connect(protocol, client_address), protocol
    transport = await _authenticate(protocol, client_address, auth, to)
    if auth.is_stranger(transport):
        transport.abort()
        raise Unreachable(f"{client_address.peer} is not trusted without a secret; {ADD_SECRET}")
    return transport, protocol


async def _authenticate(
    protocol: asyncio.BaseProtocol, client_address: Address, auth: Authenticator, to: str
) -> asyncio.Transport:
    """Try each way to open a connection that `auth` allows. Raises Unreachable."""
    trouble = ""
    for way in auth.ways():
        if not any(way):  # perhaps a node without authentication
            return await _connect(protocol, client_address)
        proven = await _prove(ClientHandshake(protocol, auth, way, to), client_address)
        if not isinstance(proven, Unproven):
            return proven
        trouble = trouble or str(proven)
    raise Unreachable(f"{client_address.peer} cannot be contacted: {trouble}")


async def _prove(opening: ClientHandshake, client_address: Address) -> asyncio.Transport | Unproven:
    """Connect and authenticate. Returns the transport or the refusal; raises Unreachable."""
    transport = await _connect(opening.first, client_address)
    is_through = False
    try:
        proven = await asyncio.wait_for(opening.done, PROOF_SECONDS_MAX)
        is_through = not isinstance(proven, Unproven)
        return proven
    except TimeoutError as error:
        raise Unreachable(f"{client_address.peer} does not answer") from error
    finally:
        if not is_through:
            transport.abort()


async def _connect(protocol: Any, client_address: Address) -> asyncio.Transport:
    host, port = client_address.peer
    loop = asyncio.get_running_loop()
    try:
        transport, _ = await asyncio.wait_for(
            loop.create_connection(lambda: protocol, host, port), CONNECT_SECONDS_MAX
        )
    except (TimeoutError, OSError) as error:
        reason = str(error) or "no answer"
        raise Unreachable(f"{client_address.peer} cannot be reached: {reason}") from error
    sock = transport.get_extra_info("socket")
    try:
        if sock is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            limit_send_queue(sock, USER_TIMEOUT_MS, NOT_SENT_BYTES_MAX)
    except OSError as error:
        transport.abort()
        raise Unreachable(f"{client_address.peer} closed the connection at once") from error
    return transport


class _Question(ReplyProtocol):
    """Waits for the response on a one-shot connection."""

    def __init__(self) -> None:
        super().__init__()
        loop = asyncio.get_running_loop()
        self.response: asyncio.Future[object] = loop.create_future()

    def on_frame(self, frame: Frame) -> None:
        if frame.type != FrameType.RESPONSE:
            raise ProtocolError("the reply to a request has the wrong type")
        if not self.response.done():
            self.response.set_result(frame.header)

    def connection_lost(self, error: Exception | None) -> None:
        self.fail(Unanswered("the connection closed before the answer"))

    def fail(self, error: Exception) -> None:
        if not self.response.done():
            self.response.set_result(error)


async def ask(
    address: Address,
    op: str,
    args: dict[str, object],
    seconds: float,
    auth: Authenticator | None = None,
) -> dict[str, object]:
    """Send one request to the node at `address`, which must have an IP, and return its answer.

    Raises Unreachable, ProtocolError, or the error that the node answered with.
    """
    transport, question = await connect(_Question(), address, auth)
    try:
        transport.write(
            encode_frame(FrameType.REQUEST, {"version": VERSION, "op": op, "args": args})
        )
        header = await asyncio.wait_for(question.response, seconds)
    except RuntimeError as error:  # the transport noticed the end before its protocol did
        raise Unreachable(f"{address.peer} closed the connection") from error
    except TimeoutError as error:
        raise Unanswered(f"{address.peer} did not answer within {seconds} s") from error
    finally:
        transport.abort()

    if isinstance(header, Exception):
        raise header
    response = convert(header, Response, "a response")
    if response.ok and response.value is not None:
        return response.value
    if response.ok or response.code is None:
        raise ProtocolError("a response has neither a value nor an error")
    if OTHER_CLUSTER in response.text:
        raise Unreachable(f"at {address}, {response.text}")
    raise _ANSWERED.get(response.code, MembershipError)(response.text)


_ANSWERED: Final[dict[str, type[RaftException]]] = {
    TryAgain.code: TryAgain,
    ClusterDown.code: ClusterDown,
    RunsTwice.code: RunsTwice,
    Uncertain.code: Uncertain,
}


async def ask_any(
    text: str, op: str, args: dict[str, object], seconds: float, auth: Authenticator | None = None
) -> dict[str, object]:
    """`ask` each address that `text` resolves to, until one is reachable."""
    last: RaftException = Unreachable(f"{text} does not resolve to any address")
    for address in await look_up(text):
        try:
            return await ask(address, op, args, seconds, auth)
        except Unreachable as error:
            last = error
    try:
        raise last
    finally:
        del last  # its traceback has this frame
