"""One client's connection: its session, its user, and the order of its requests.

Requests run one after another. A read is answered at once. Anything that needs the cluster becomes
a task, and the requests behind it wait. Consecutive writes share one command, so a pipeline costs
one round trip to the leader for each batch.

If the cluster does not answer, the outcome of a write is unknown. ZooKeeper's way of saying so is
to close the connection, which also discards the requests behind that write.

A client sends its credentials only after the handshake, and takes the handshake's reply to mean
that it still has its locks. But only a connection with a login keeps a session alive, or else a
deleted user could hold locks for ever. So a connection that resumes a session is closed if it asks
for anything before its login, even a ping, and as soon as the session's timeout has passed.
"""

import asyncio
import contextlib
import hashlib
import hmac
import itertools
import secrets
import time
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol, cast

from pyraft_fast import Login, Node
from pyraft_fast._config.address import address_of
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.zookeeper import wire
from pyraft_fast._server.zookeeper.creators import creators_among, fill_in, names_creator
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.monitoring import Traffic
from pyraft_fast._server.zookeeper.reads import READS
from pyraft_fast._server.zookeeper.tree import (
    TIMEOUT_MS_MAX,
    TIMEOUT_MS_MIN,
    Replies,
    Session,
    Tree,
)
from pyraft_fast._server.zookeeper.wire import INT, Code, FieldReader, Malformed, Op, Refused
from pyraft_fast._server.zookeeper.znodes import (
    CONFIG,
    IDENTITY_CHARS_MAX,
    SUPER,
    identity_of,
    split,
)
from pyraft_fast.errors import SURELY_NOT, OutOfMemory, RaftException, WrongPass

logger = get_logger(__name__)

AGAIN_SECONDS: Final = 0.1  # after a write that the cluster has refused for the moment
PASSWORD_BYTES: Final = 16
IDENTITIES_MAX: Final = 16
LOGIN_SECONDS: Final = 10.0  # from connecting until the client must have a session
LOGIN_FRAME_BYTES_MAX: Final = 4096  # until then
REQUESTS_AT_ONCE: Final = 256  # in a batch of writes, or before other clients get their turn
INPUT_BYTES_PAUSE: Final = 2 * wire.FRAME_BYTES_MAX
OUTPUT_BYTES_FLUSH: Final = 64 * 1024
OUTPUT_BYTES_MAX: Final = 64 * 1024 * 1024  # of notifications that a client does not read
# A user needs the permissions for these commands, as in `+@zookeeper ~zookeeper`.
TO_READ, TO_WRITE = "zookeeper.last_zxid", "zookeeper.execute"


class ConnectionHost(Protocol):
    """A connection's interface to its server."""

    node: Node
    tree: type[Tree]
    mirror: TreeMirror
    connections: set[ZkConnection]
    holders: dict[int, ZkConnection]  # by session; includes those that have yet to log in again
    unreported: dict[int, float]  # the oldest sign of life that the log lacks, by session
    closed: Traffic

    async def sync(self) -> None: ...
    def new_session_id(self) -> int: ...
    def has_timed_out(self, id: int) -> bool: ...
    def answer_word(self, word: bytes, is_stranger: bool) -> str: ...
    def end_session(self, id: int, epoch: int) -> None: ...
    def warn(self, topic: str, details: object) -> None: ...


class ZkConnection(asyncio.Protocol):
    """Serves one client. If it `is_stranger`, it may log in as any user but `default`."""

    _transport: asyncio.Transport

    def __init__(self, server: ConnectionHost, is_stranger: bool = False) -> None:
        self._server = server
        self._is_stranger = is_stranger
        self._mirror = server.mirror
        self._input = bytearray()
        self._output = bytearray()
        self._task: asyncio.Task[None] | None = None  # the requests in `_input` wait for it
        self._is_congested = False  # the client must read before it gets more replies
        self._loop = asyncio.get_running_loop()
        self._login_deadline = self._loop.time() + LOGIN_SECONDS
        self._logins: list[Login] = []  # the node's users, which decide who may use the port
        self._digests: list[str] = []
        self._super: Login | None = None
        self._session: Session | None = None  # as of the handshake; its epoch is 0 if it is new
        self.session_id = 0
        self.epoch = 0  # once this connection holds the session
        self._is_ending = False  # the request to close the session has been taken
        self.traffic = Traffic()
        self._began = 0.0  # when the running request got its turn

    # The socket

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.traffic.address = address_of(transport.get_extra_info("peername"))
        self._server.connections.add(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._server.connections.discard(self)
        self._release()
        if self._task is not None:
            self._task.cancel()
        self._server.closed.add(self.traffic)

        with contextlib.suppress(Malformed):  # a program that exits does not wait for its close
            while self.epoch and (body := self._peek()) is not None:
                self._take(body)
                self._is_ending |= wire.REQUEST_HEADER.unpack_from(body)[1] == Op.CLOSE
        if self._is_ending:
            self._server.end_session(self.session_id, self.epoch)

    def data_received(self, data: bytes) -> None:
        self._input += data
        self._note_activity()
        self._process()

    def _note_activity(self) -> None:
        if self.epoch:
            self._server.unreported.setdefault(self.session_id, self._loop.time())

    def pause_writing(self) -> None:
        self._is_congested = True

    def resume_writing(self) -> None:
        self._is_congested = False
        self._loop.call_soon(self._process)

    def abort(self) -> None:
        """Close the connection. The client can resume its session on any node."""
        self._transport.abort()

    def _finish(self, last: bytes = b"") -> None:
        self._output += last
        self._flush()
        self._transport.close()

    def _flush(self) -> None:
        output, self._output = self._output, bytearray()
        if output and not self._transport.is_closing():
            self._transport.write(output)

    def _reply(self, xid: int, error: int, body: bytes = b"") -> None:
        self._output += wire.reply_frame(xid, self._mirror.zxid, error, body)
        self.traffic.count_reply((time.perf_counter() - self._began) * 1000)
        if len(self._output) > OUTPUT_BYTES_FLUSH:
            self._flush()

    def notify(self, frame: bytes) -> None:
        """Send a notification, behind the replies so far."""
        if self._transport.get_write_buffer_size() > OUTPUT_BYTES_MAX or not self._may(TO_READ):
            self.abort()
            return
        if not self._output:
            self._loop.call_soon(self._flush)
        self.traffic.sent += 1
        self._output += frame

    def review(self) -> None:
        """Close the connection if its client has not logged in, or has lost its permissions."""
        if self.epoch and not self._may(TO_READ):
            self.abort()
        elif not self.epoch and (
            self._loop.time() > self._login_deadline
            or (self._is_resuming and self._server.has_timed_out(self.session_id))
        ):
            self._server.warn("closed a ZooKeeper connection without a login", self.traffic.address)
            self.abort()

    # Requests

    def _process(self) -> None:
        """Run the requests that have arrived, until one has to wait."""
        try:
            for _ in range(REQUESTS_AT_ONCE):
                is_held_up = self._task or self._is_congested or self._transport.is_closing()
                if is_held_up or not self._run_next():
                    break
            else:
                self._start(asyncio.sleep(0))
        except RaftException as error:
            self._fail(error)

        self._flush()
        if self._transport.is_closing():
            return
        if len(self._input) > INPUT_BYTES_PAUSE:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._task = asyncio.create_task(work)
        self._task.add_done_callback(self._continue)

    def _continue(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if task.cancelled():
            return
        error = task.exception()
        if error is not None:
            self._fail(error)
        if self._input:  # it cannot send while we do not read
            self._note_activity()
        self._process()

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, RaftException):
            self._server.warn("closed a ZooKeeper connection", error)
        else:
            logger.error("a ZooKeeper request failed", exc_info=error)
        self._finish()

    def _peek(self) -> bytes | None:
        """The body of the next frame, or None if it is incomplete. Raises Malformed."""
        if len(self._input) < INT.size:
            return None
        (length,) = INT.unpack_from(self._input)
        most = wire.FRAME_BYTES_MAX if self.epoch else LOGIN_FRAME_BYTES_MAX
        if not wire.REQUEST_HEADER.size <= length <= most:
            raise Malformed(f"a frame has {length:,} bytes, and the limit is {most:,}")
        end = INT.size + length
        return bytes(self._input[INT.size : end]) if len(self._input) >= end else None

    def _take(self, body: bytes) -> None:
        del self._input[: INT.size + len(body)]
        self.traffic.received += 1

    def _run_next(self) -> bool:
        """Run or start the next request. Returns False if there is none."""
        if self._session is None and len(word := self._input[:4]) == 4 and word.isalpha():
            self._finish(self._server.answer_word(bytes(word), self._is_stranger).encode())
            return False

        body = self._peek()
        if body is None:
            return False
        self._take(body)
        self._began = time.perf_counter()
        if self._session is None:
            self._start(self._handshake(FieldReader(body)))
            return True

        xid, op = wire.REQUEST_HEADER.unpack_from(body)
        try:
            self._dispatch(xid, op, body)
        except Refused as refused:
            self._reply(xid, refused.error)
        return True

    def _dispatch(self, xid: int, op: int, body: bytes) -> None:
        request = FieldReader(body, wire.REQUEST_HEADER.size)
        if op in READS:
            self._require(TO_READ)
            self._reply(xid, Code.OK, READS[op](self._mirror, self, request))
        elif op in wire.WRITES:
            self._require(TO_WRITE)
            self._start(self._write(self._batch(self._prepare_write(body))))
        elif op == Op.PING:
            self._require(TO_READ)
            self._reply(xid, Code.OK)
        elif op == Op.SYNC:
            self._require(TO_READ)
            self._start(self._sync(xid, request.text()))
        elif op == Op.AUTH:
            self._start(self._authenticate(xid, request))
        elif op == Op.CLOSE:
            self._is_ending = bool(self.epoch)
            self._start(self._close_session(xid))
        else:
            raise Refused(Code.UNIMPLEMENTED)

    def _prepare_write(self, body: bytes) -> bytes:
        """Return a write as it goes into the log. Raises Malformed or Refused if it must not."""
        has_creator = False
        for part in wire.parse_write(body)[1]:
            if part.op in wire.CREATES and split(part.path)[0] == CONFIG:
                raise Refused(Code.NO_AUTH)
            if part.op in (Op.SET_DATA, Op.SET_ACL) and part.path == CONFIG:
                raise Refused(Code.NO_AUTH)
            has_creator = has_creator or names_creator(part)
        return fill_in(body, self._creators()) if has_creator else body

    def _batch(self, first: bytes) -> list[bytes]:
        """Take the writes that directly follow `first`."""
        batch, size = [first], len(first)
        with contextlib.suppress(Malformed, Refused):  # that request fails when its turn comes
            while len(batch) < REQUESTS_AT_ONCE and size < wire.FRAME_BYTES_MAX:
                body = self._peek()
                if body is None or wire.REQUEST_HEADER.unpack_from(body)[1] not in wire.WRITES:
                    break
                batch.append(self._prepare_write(body))
                self._take(body)
                size += len(batch[-1])
        return batch

    async def _write(self, batch: list[bytes]) -> None:
        try:
            zxid, replies = await self._send(self._server.tree.execute, batch)
        except OutOfMemory:
            # The whole batch was refused. Its deletes go again, or nobody could free memory.
            frees = [*map(_only_deletes, batch)]
            deletes = [*itertools.compress(batch, frees)]
            zxid, done = await self._send(self._server.tree.delete, deletes) if deletes else (0, [])
            replies = [
                done.pop(0) if is_allowed else (Code.QUOTA_EXCEEDED, b"") for is_allowed in frees
            ]

        await self._mirror.reach(zxid)  # notifications come first, and later reads see the writes
        for request, (error, body) in zip(batch, replies, strict=True):
            self._reply(INT.unpack_from(request)[0], error, body)
        self._flush()

    async def _send(self, command: Callable[..., Any], batch: list[bytes]) -> Replies:
        """Keep trying while the cluster refuses for the moment, or until the connection closes."""
        while True:
            with contextlib.suppress(*SURELY_NOT):
                replies: Replies = await command(
                    self.session_id, self.epoch, self.identities, *batch
                )
                return replies
            await asyncio.sleep(AGAIN_SECONDS)

    async def _sync(self, xid: int, path: str) -> None:
        await self._server.sync()
        self._reply(xid, Code.OK, wire.pack_text(path))

    # Users

    @property
    def identities(self) -> list[str]:
        """The client's identities, for ZooKeeper's ACLs."""
        if self._super and self._super.may_run("acl", "setuser", SUPER):
            return [*self._digests, SUPER]
        return self._digests

    def _creators(self) -> list[str]:
        """The identities that the scheme `auth` stands for in a new ACL."""
        logins = [login.name for login in self._logins if login.may_run(TO_READ)]
        creators = creators_among(self._digests, logins)
        if self._digests and not creators:
            advice = f"{self.traffic.address} needs a digest identity that is not a login"
            self._server.warn("refused a ZooKeeper ACL with the scheme `auth`", advice)
        return creators

    def _may(self, command: str) -> bool:
        return any(login.may_run(command) for login in self._logins)

    def _require(self, command: str) -> None:
        if self.epoch and self._may(command):
            return
        if self.epoch:
            self.review()  # while the node catches up, "no auth" would be the wrong answer
        elif self._is_resuming:
            self.abort()  # clients take any reply as a sign that their session lives

        names = " or ".join(repr(login.name) for login in self._logins) or "nobody"
        details = f"{self.traffic.address} is logged in as {names}, who may not run {command}"
        self._server.warn("refused a ZooKeeper request", details)
        raise Refused(Code.NO_AUTH)

    async def _log_in(self, name: str, password: str, client: str = "") -> None:
        """Try one of the node's users. The first who may read makes the session real."""
        if name == "default" and self._is_stranger:
            return
        try:
            login = self._server.node.login(name, password, client=client)
        except WrongPass:
            if client and not self.epoch:  # or else it may be just an identity for ACLs
                details = f"wrong name or password for {name!r} from {client}"
                self._server.warn("refused a ZooKeeper login", details)
            return
        self._logins.append(login)
        if name == SUPER:
            self._super = login
        if not self.epoch and self._may(TO_READ):
            await self._hold_session()

    async def _authenticate(self, xid: int, request: FieldReader) -> None:
        """Credentials are an identity for ACLs, and may also be those of a user of the node."""
        _, scheme, credentials = request.number(), request.text(), request.text()
        identity = identity_of(credentials)
        if identity not in self._digests:
            is_too_much = len(self._digests) >= IDENTITIES_MAX
            if scheme != "digest" or is_too_much or len(identity) > IDENTITY_CHARS_MAX:
                self._server.warn("refused ZooKeeper credentials", f"of scheme {scheme!r:.100}")
                self._finish(wire.reply_frame(xid, 0, Code.AUTH_FAILED))
                return
            self._digests.append(identity)
            name, _, password = credentials.partition(":")
            await self._log_in(name, password, self.traffic.address)
        self._reply(xid, Code.OK)

    # The session

    @property
    def _is_resuming(self) -> bool:
        """Whether the client has come back to its session, and has yet to log in."""
        return not self.epoch and self._session is not None and self._session.epoch > 0

    async def _handshake(self, request: FieldReader) -> None:
        """Clients send credentials only after the reply, so it may promise a session.

        Nothing is logged until the client has logged in. Strangers cannot use up the sessions.
        """
        _, _, timeout_ms, id = request.fields(wire.CONNECT_REQUEST)
        password = request.buffer() or b""
        has_flag = not request.is_at_end()

        await self._server.sync()  # the client must not see older data than on its previous node
        cluster = self._mirror.cluster
        if id:
            session = self._mirror.sessions.get(id)
            if (
                session is None
                or session.cluster != cluster
                or not hmac.compare_digest(session.password_hash, _hash(password))
            ):
                # A timeout of 0 is how ZooKeeper says that a session has expired.
                self._finish(wire.connect_frame(0, 0, bytes(PASSWORD_BYTES), has_flag))
                return
        else:
            id, password = self._server.new_session_id(), secrets.token_bytes(PASSWORD_BYTES)
            timeout_ms = min(max(timeout_ms, TIMEOUT_MS_MIN), TIMEOUT_MS_MAX)
            session = Session(_hash(password), timeout_ms, cluster)

        self.session_id, self._session = id, session
        # If the node needs no password, this login opens or resumes the session right away.
        await self._log_in("default", "")
        if self._is_resuming:
            self._become_holder()
            self.review()

        self._output += wire.connect_frame(session.timeout_ms, id, password, has_flag)
        self.traffic.count_reply((time.perf_counter() - self._began) * 1000)

    async def _hold_session(self) -> None:
        id, session, tree = self.session_id, cast(Session, self._session), self._server.tree
        opening = tree.resume(id, session.epoch) if session.epoch else tree.open(id, session)
        await self._mirror.reach(await opening)
        self.epoch = session.epoch + 1
        self.check_session()  # it may have ended or moved again while we waited
        self._become_holder()

    def _become_holder(self) -> None:
        """From now on, the server closes this connection when its session is in danger."""
        if self._transport.is_closing():
            return
        previous = self._server.holders.get(self.session_id, self)
        if previous is not self:
            previous.abort()
        self._server.holders[self.session_id] = self

    def check_session(self) -> None:
        """Close the connection if its session has expired or moved."""
        session = self._mirror.sessions.get(self.session_id)
        if session is None or (self.epoch and session.epoch != self.epoch):
            self.abort()

    async def _close_session(self, xid: int) -> None:
        self._release()  # or the end of the session would close the connection before the reply
        if self.epoch:
            await self._mirror.reach(await self._server.tree.close(self.session_id, self.epoch))
        self._reply(xid, Code.OK)
        self._finish()

    def _release(self) -> None:
        self._mirror.watches.remove_all(self)
        if self._server.holders.get(self.session_id) is self:
            del self._server.holders[self.session_id]


def _only_deletes(request: bytes) -> bool:
    return all(part.op in (Op.DELETE, Op.CHECK) for part in wire.parse_write(request)[1])


def _hash(password: bytes) -> bytes:
    return hashlib.sha256(password).digest()
