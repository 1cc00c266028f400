"""The accepting side of the peer port: incoming links and one-shot requests.

After any authentication (see `handshake`), a connection starts with HELLO or REQUEST. HELLO makes
it a link, from which we only read. REQUEST gets one RESPONSE, and then the connection is closed.
Until that first frame, a connection is limited to a few kilobytes and a few seconds. Malformed
bytes close their connection and affect nothing else.
"""

import asyncio
import logging
import socket
from typing import Any, Final, cast

from pyraft_fast._base.limits import PEER_FRAME_BYTES_MAX
from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.frames import FrameType, Request
from pyraft_fast._consensus.transport.handshake import REFUSED_UNPROVEN, ServerHandshake, Unproven
from pyraft_fast._consensus.transport.identity import (
    REFUSED_CLUSTER,
    REFUSED_OLD,
    REFUSED_TWICE,
    Identity,
    PeerHost,
    Refusal,
    read_hello,
)
from pyraft_fast._consensus.transport.receiver import Caller, Receiver
from pyraft_fast._native._poller import SocketTransport
from pyraft_fast._native._wire import VERSION, Frame, encode_frame
from pyraft_fast._runtime.platform import TCP_KEEPIDLE
from pyraft_fast._security.certificates import reason_of
from pyraft_fast.errors import ProtocolError, RaftException, TryAgain

FIRST_FRAME_SECONDS_MAX: Final = 5.0
CALLERS_MAX: Final = 256  # connections on the peer port, links and strangers together
LOG_LINES_MAX: Final = 20  # about bad connections, in each LOG_SECONDS
LOG_SECONDS: Final = 10.0


class PeerServer:
    """Accepts connections on the peer port and keeps one link per calling node."""

    def __init__(self, host: PeerHost) -> None:
        self._host = host
        self._server: asyncio.Server | None = None
        self._connections: dict[_Accepted, None] = {}  # oldest first
        self._links: dict[str, _Accepted] = {}
        self._lines_left = LOG_LINES_MAX
        self._lines_from = 0.0
        self._strangers = ThrottledLog(host.log, LOG_SECONDS)

    async def start(self, listener: socket.socket) -> None:
        """Begin to accept on an already bound and listening socket."""
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(self._new_caller, sock=listener)

    def close(self) -> None:
        """Stop accepting and drop every connection."""
        if self._server is not None:
            self._server.close()
        for connection in list(self._connections):
            connection.drop()

    def callers(self) -> dict[str, Identity]:
        """The nodes whose links to this one are open, by nid."""
        return {nid: link.caller for nid, link in self._links.items() if link.caller is not None}

    def unproven(self) -> list[str]:
        """The connected nodes that have not presented every credential this node has."""
        if self._host.auth is None:
            return []
        return sorted(nid for nid, link in self._links.items() if not link.entry.is_known)

    def drop(self, nid: str) -> None:
        """Close the link that node `nid` opened, if any."""
        link = self._links.get(nid)
        if link is not None:
            link.drop()

    def _new_caller(self) -> Any:
        caller, auth = _Accepted(self, self._host), self._host.auth
        return caller if auth is None else auth.lead_in(caller, self._not_secured)

    def _not_secured(self, error: Exception | None) -> None:
        if error is not None:
            self.turned_away(f"a connection on the peer port closed: {reason_of(error)}")

    def opened(self, connection: _Accepted) -> bool:
        """Register a new connection.

        Returns False if there are too many. At the limit, a silent connection is dropped first, so
        strangers cannot lock members out.
        """
        if len(self._connections) >= CALLERS_MAX:
            silent = next(
                (connection for connection in self._connections if connection.is_silent), None
            )
            if silent is None:
                return False
            del self._connections[silent]
            silent.drop()
        self._connections[connection] = None
        return True

    def greeted(self, connection: _Accepted, caller: Identity) -> None:
        """Make `connection` the link of `caller`, and close that node's previous link."""
        old = self._links.get(caller.nid)
        self._links[caller.nid] = connection
        if old is not None and old is not connection:
            old.drop()

    def closed(self, connection: _Accepted) -> None:
        """Forget a connection."""
        self._connections.pop(connection, None)
        caller = connection.caller
        if caller is not None and self._links.get(caller.nid) is connection:
            del self._links[caller.nid]

    def turned_away(self, text: str) -> None:
        """Log why a caller was not let in, with one rate limit for all callers."""
        self._strangers.log(logging.WARNING, text, "strangers")

    def complain(self, text: str) -> None:
        """Log a bad connection, at most a few lines every few seconds."""
        now = asyncio.get_running_loop().time()
        if now - self._lines_from > LOG_SECONDS:
            self._lines_from, self._lines_left = now, LOG_LINES_MAX
        if self._lines_left > 0:
            self._lines_left -= 1
            self._host.log(logging.WARNING, text)


class _Accepted(asyncio.BufferedProtocol):
    """One accepted connection."""

    def __init__(self, server: PeerServer, host: PeerHost) -> None:
        self._server = server
        self._host = host
        receiver = self._receiver = Receiver(self._on_opening_frame, self._failed)
        self.get_buffer = receiver.get_buffer  # type: ignore[method-assign]
        self.buffer_updated = receiver.buffer_updated  # type: ignore[method-assign, assignment]
        self._transport: asyncio.Transport | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self.address = "?"
        self.entry: ServerHandshake  # once the connection is made
        self.caller: Identity | None = None  # once it has sent its greeting

    @property
    def is_silent(self) -> bool:
        """Whether it has sent neither a greeting nor a request yet."""
        return self._deadline is not None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        below: object = transport
        if isinstance(below, SocketTransport):
            below.read_into(self._receiver)
        name = transport.get_extra_info("peername")
        if isinstance(name, tuple):
            self.address = f"{name[0]}:{name[1]}"
        self.entry = ServerHandshake(self._host.auth, transport)
        _enable_keepalive(transport.get_extra_info("socket"))
        if not self._server.opened(self):
            self._server.complain(f"too many connections on the peer port; {self.address} dropped")
            self.drop()
            return
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(FIRST_FRAME_SECONDS_MAX, self.drop)

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        if self._deadline is not None:
            self._deadline.cancel()
        if self._task is not None:
            self._task.cancel()
        self._server.closed(self)
        self._receiver.close()

    def drop(self) -> None:
        """Close at once."""
        self._receiver.is_open = False
        if self._transport is not None:
            self._transport.abort()
            self._transport = None

    def _failed(self, error: Exception) -> None:
        if not isinstance(error, ProtocolError):
            self._host.crash(error)
            return
        who = self.address if self.caller is None else f"{self.caller.nid} ({self.address})"
        self._server.complain(f"connection from {who} closed: {error}")
        self.drop()

    def _on_opening_frame(self, frame: Frame) -> None:
        """Handle a frame that arrives before the link is established."""
        if self._task is not None:
            raise ProtocolError("a second frame after a request")
        if frame.type in (FrameType.PROVE, FrameType.PROOF):
            self._prove(frame)
        elif self.entry.lack:
            self._refuse_unproven(frame.type, self.entry.lack)
        elif frame.type == FrameType.HELLO:
            self._greet(frame)
        elif frame.type == FrameType.REQUEST:
            self._request(frame)
        else:
            raise ProtocolError("the first frame is neither a greeting nor a request")

    def _prove(self, frame: Frame) -> None:
        try:
            answer = self.entry.answer(frame)
        except Unproven as error:
            self._refuse_unproven(frame.type, str(error))
        else:
            if self._transport is not None:
                self._transport.write(answer)

    def _refuse_unproven(self, kind: int, lack: str) -> None:
        """Tell an unauthenticated caller what it lacks, revealing nothing about this node."""
        self._server.turned_away(
            f"connection from {self.address} closed: it did not authenticate as a node of this "
            "cluster"
        )
        if kind == FrameType.REQUEST:
            self._send(FrameType.RESPONSE, {"ok": False, "code": TryAgain.code, "text": lack})
        else:
            self._send(FrameType.REFUSE, {"code": REFUSED_UNPROVEN, "reason": lack})
        self._receiver.is_open = False
        self._close()

    def _greet(self, frame: Frame) -> None:
        hello = read_hello(frame.header)
        self.entry.check(hello.caller.nid, hello.to_nid)
        refusal = self._host.judge(hello)
        if refusal is not None:
            if refusal.code in (REFUSED_OLD, REFUSED_TWICE, REFUSED_CLUSTER):
                self._server.complain(f"link from {self.address} refused: {refusal.reason}")
            self._refuse(refusal)
            return
        self.caller = hello.caller
        caller = Caller(hello.caller.nid, hello.caller.addr, hello.caller.incarnation)
        self._receiver.link(caller, self._host.peer_frame, self._host.peer_part)
        self._stop_deadline()
        self._receiver.frame_bytes_max = PEER_FRAME_BYTES_MAX
        me = self._host.identity
        self._send(FrameType.WELCOME, {"nid": me.nid, "incarnation": me.incarnation})
        self._server.greeted(self, hello.caller)
        self._host.caller_up(caller)

    def _refuse(self, refusal: Refusal) -> None:
        me = self._host.identity
        self._send(
            FrameType.REFUSE,
            {
                "code": refusal.code,
                "reason": refusal.reason,
                "cluster": me.cluster,
                "nid": me.nid,
                "incarnation": me.incarnation,
            },
        )
        self._close()

    def _request(self, frame: Frame) -> None:
        request = convert(frame.header, Request, "a request")
        if request.version != VERSION:
            raise ProtocolError(f"a request of version {request.version}")
        self._stop_deadline()
        self._task = asyncio.get_running_loop().create_task(self._answer(request.op, request.args))

    async def _answer(self, op: str, args: dict[str, object]) -> None:
        try:
            value = await self._host.answer(op, args)
            self._send(FrameType.RESPONSE, {"ok": True, "value": value})
        except ProtocolError as error:
            self._server.complain(f"request {op!r} from {self.address} refused: {error}")
        except RaftException as error:
            self._send(FrameType.RESPONSE, {"ok": False, "code": error.code, "text": str(error)})
        except Exception as error:
            self._host.crash(error)
        self._close()

    def _send(self, kind: FrameType, header: dict[str, object]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(encode_frame(kind, header))

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def _stop_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


def _enable_keepalive(sock: socket.socket | None) -> None:
    """Enable TCP keepalive. We only read from links, so a vanished caller would go unnoticed."""
    if sock is None:
        return
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, TCP_KEEPIDLE, 5)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 2)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
    except OSError:
        return  # not essential: the caller's next link replaces this one anyway
