"""A threaded listener for each additional worker that is registered on a node.

One thread accepts a limited number of connections, and each connection gets its own thread. Closing
shuts the sockets down, which wakes all threads at once. Commands go through `node.propose`, which
takes care of the log, read consistency and timeouts. This port has the password, the protected mode
and the TLS of the node's own, whatever protocol the worker speaks.
"""

import socket
import ssl
import threading
import time
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import LEADERLESS_SECONDS_MAX
from pyraft_fast._commands.acl.users import DEFAULT, Users, users_of
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.info import REDIS_VERSION
from pyraft_fast._commands.admin.passwords import authenticate, greet, no_auth
from pyraft_fast._commands.gate import WAIT, Caller, GatedCommand
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.table import http_error, is_http, unknown_command
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import Denied, Loading, NoPerm, RaftException, failure_of_handler
from pyraft_fast.protocol.replies import BYPASS, CONTROLS, Map, Status
from pyraft_fast.protocol.resp import resp_io

logger = get_logger("pyraft_fast.worker")

CONNECTIONS_MAX: Final = 1024
_BACKLOG: Final = 128
_READ_SECONDS: Final = 1.0
_HANDSHAKE_SECONDS: Final = 10.0
_NOT_CURRENT: Final = "the node has not caught up with its cluster; try again soon"
_RETRY_SECONDS: Final = 0.01  # while the gate holds a command


class WorkerHost(AdminHost, Protocol):
    """The parts of a `RaftNode` that a listening worker uses."""

    addr: str

    def propose(self, cmd: Any, worker_offset: int = 0) -> Any: ...

    def tls_context(self) -> ssl.SSLContext | None: ...

    def check_peer(self, client: socket.socket) -> None: ...


class Listener:
    """Accepts connections for one worker until it is closed."""

    def __init__(self, worker: Any, node: WorkerHost) -> None:
        self._worker = worker
        self._node = node
        self._lock = threading.Lock()
        self._open: dict[socket.socket, threading.Thread] = {}
        self._closed = False
        family = socket.AF_INET6 if ":" in worker.ip else socket.AF_INET
        self._sock = socket.socket(family, socket.SOCK_STREAM)
        try:
            self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._sock.bind((worker.ip, worker.port))
            self._sock.listen(_BACKLOG)
        except OSError:
            self._sock.close()
            raise
        self.port: int = self._sock.getsockname()[1]
        self._thread = threading.Thread(
            target=worker.worker_listen, args=(node,), name=f"worker:{self.port}", daemon=True
        )

    def start(self) -> None:
        """Start accepting connections."""
        self._thread.start()

    def accept_loop(self) -> None:
        """Accept until `close`."""
        while True:
            try:
                sock, _ = self._sock.accept()
            except OSError as error:
                if self._closed:
                    break
                logger.warning("worker on port %d cannot accept: %s", self.port, error)
                time.sleep(0.1)  # out of descriptors: give connections time to end
                continue
            self._admit(sock)
        self._sock.close()

    def _admit(self, sock: socket.socket) -> None:
        try:
            sock = self._secured(sock)
        except (
            OSError,
            RaftException,
        ) as error:  # the node has no certificate yet, or the client left
            logger.debug("worker connection refused: %s", error)
            sock.close()
            return
        thread = threading.Thread(target=self._run, args=(sock,), daemon=True)
        with self._lock:
            refused = self._closed or len(self._open) >= self._worker.connections_max
            if not refused:
                self._open[sock] = thread
        if refused:
            sock.close()
            return
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        thread.start()

    def _secured(self, sock: socket.socket) -> socket.socket:
        """Wrap a connection if the node's own port has TLS. Its own thread does the handshake."""
        settings = self._node.settings
        context = self._node.tls_context() if settings.tls_port == settings.port else None
        if context is None:
            return sock
        return context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)

    def _lets_in(self, sock: socket.socket) -> bool:
        """Finish TLS, and tell a client why it must stay out. Raises OSError."""
        if isinstance(sock, ssl.SSLSocket):
            sock.settimeout(_HANDSHAKE_SECONDS)
            sock.do_handshake()
            sock.settimeout(None)
        try:
            self._node.check_peer(sock)
        except Denied as error:
            # The password may be in a part of the log that the node has not applied yet.
            is_sure = users_of(self._node.store).are_current.is_set()
            self._worker.p.open_io(sock).write(error if is_sure else Loading(_NOT_CURRENT))
            return False
        return True

    def _run(self, sock: socket.socket) -> None:
        try:
            if self._lets_in(sock):
                self._worker.process_work(self._node, sock)
        except OSError as error:
            logger.debug("worker connection ended: %s", error)
        except Exception:
            logger.exception("worker connection failed")
        finally:
            sock.close()
            with self._lock:
                self._open.pop(sock, None)

    def close(self) -> None:
        """Stop accepting and wake every connection; returns at once."""
        with self._lock:
            self._closed = True
            open_now = list(self._open)
        for sock in [self._sock, *open_now]:
            try:
                # The method of an SSLSocket would let its thread go on without encryption.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)
            except OSError:
                continue  # not connected, or already closed

    def join(self, timeout: float | None = None) -> None:
        """Wait for all threads, at most `timeout` seconds in total."""
        until = None if timeout is None else time.monotonic() + timeout
        with self._lock:
            threads = [self._thread, *self._open.values()]
        for thread in threads:
            if thread is threading.current_thread() or not thread.is_alive():
                continue
            thread.join(None if until is None else max(0.0, until - time.monotonic()))


class WorkerCaller(Caller):
    """The user and protocol state of one connection."""

    def __init__(self, pio: Any, users: Users) -> None:
        super().__init__(LEADERLESS_SECONDS_MAX)
        self.is_table_client = True
        self.is_restricted = True
        self._pio = pio
        self._users = users
        self._name = DEFAULT
        self.is_authenticated = users.lets_in

    def denial(self, command: GatedCommand, words: Any) -> RaftException | None:
        """Return NoPerm unless the user still exists and is allowed everything.

        ACL rules cannot tell what the commands on a worker's own port do.
        """
        user = self._users.known.get(self._name)
        if user is None or not user.allows_all:
            return NoPerm(
                f"user '{self._name}' may not use this port: it is for users who may run every "
                "command, with all keys and channels"
            )
        return None

    def greet(self, words: Any) -> Any:
        """Answer a command that reaches no handler: AUTH, HELLO, or one that is refused."""
        try:
            return self._greet([str(word) for word in words])
        except RaftException as error:
            return error

    def _greet(self, words: list[str]) -> Any:
        name = words[0].lower()
        if name == "auth" and len(words) > 1:
            self._name = authenticate(words, self._users).name
            self.is_authenticated = True
            return Status("OK")
        if name == "hello":
            proto, _, user = greet(words, self._users, self.is_authenticated)
            self._name = self._name if user is None else user.name
            self.is_authenticated = True
            if proto and isinstance(self._pio, resp_io):
                self._pio.proto = proto
            return Map({"server": "redis", "version": REDIS_VERSION, "proto": proto or 2})
        return unknown_command(words) if self.is_authenticated else no_auth()


def serve(worker: Any, node: WorkerHost, sock: socket.socket) -> None:
    """Read, run and answer the commands of one connection until either side ends it."""
    pio = worker.p.open_io(sock)
    users = users_of(node.store)
    caller = None
    try:
        while not worker.shutdown_flag:
            words = pio.read(timeout=_READ_SECONDS)
            if words is None:
                return
            if isinstance(words, str):  # an inline command of a protocol written for pyraft
                words = words.split()
            if not words or words == [""]:
                continue
            spec = worker.table.resolve(str(words[0]))
            if isinstance(pio, resp_io):
                pio.source = None if spec is None else GatedCommand.of(spec)
            if not users.are_current.wait(_READ_SECONDS):
                pio.write(Loading(_NOT_CURRENT))
                continue
            caller = caller or WorkerCaller(pio, users)
            reply = _answer(worker, node, caller, spec, words)
            if not isinstance(reply, dict) or CONTROLS.isdisjoint(reply):
                pio.write(reply)
                continue
            if BYPASS in reply:
                pio.raw_write(reply[BYPASS])
                continue
            if "quit_after_send" in reply:
                pio.write(reply["quit_after_send"])
            return
    finally:
        pio.close()


def _answer(
    worker: Any, node: WorkerHost, caller: WorkerCaller, spec: CommandSpec | None, words: Any
) -> Any:
    """The reply to one command, errors included."""
    if (spec is None or not spec.fits(words)) and is_http(words):
        return {"quit_after_send": http_error()}
    if spec is None or not caller.is_authenticated:
        return caller.greet(words)
    gate = node.command_gate
    command = GatedCommand.of(spec)
    caller.deadline = 0.0
    while (refusal := gate.admit(caller, command, words)) is WAIT:
        if worker.shutdown_flag:
            return {"quit": True}
        time.sleep(_RETRY_SECONDS)
    if refusal is not None:
        return refusal
    try:
        return node.propose(words, worker.worker_offset)
    except RaftException as error:
        return error
    except Exception as error:
        logger.exception("handler %s failed", spec.name)
        return failure_of_handler(spec.name, error)
