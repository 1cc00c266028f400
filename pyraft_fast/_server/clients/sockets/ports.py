"""Serves clients on a node's listening sockets, each either plain or with TLS.

A listener uses TLS if its port is `--tls-port`. That is the main port, unless `--insecure` lets
it be another. A Unix socket is always plain, since its file has permissions.

Certificates and the password are reloaded when their files change.
"""

import asyncio
import resource
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._config.passwords import is_pipe
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._security.certificates import ClientContexts, reason_of, watch_client_contexts
from pyraft_fast._security.handshakes import PendingHandshakes
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast._security.tunnel import make_buffer
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.sockets.acceptor import ClientPort
from pyraft_fast._server.clients.sockets.dispatcher import Dispatcher
from pyraft_fast._server.clients.sockets.password_file import PasswordFile
from pyraft_fast._server.clients.sockets.tls import SecuredStream
from pyraft_fast.errors import broken

logger = get_logger(__name__)

HANDSHAKES_MAX: Final = 1024  # under way
HANDSHAKE_SECONDS_MAX: Final = 10.0
WARN_SECONDS: Final = 10.0  # between warnings about failed handshakes


class Ports:
    """Starts accepting clients at once. Loop thread only.

    `listener` is bound to the node's address, and `others` to more addresses or a separate TLS
    port. Raises ConfigError if the certificates cannot be used.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        front: Front,
        settings: Settings,
        listener: socket.socket,
        others: Sequence[socket.socket],
        *,
        make_port: Callable[..., ClientPort],
        make_connection: Callable[[], Connection],
    ) -> None:
        self._make_connection = make_connection
        self._loop = loop
        self._settings = settings
        self._silent_until = 0.0

        self._password: PasswordFile | None = None
        # A pipe, as from <(vault read ...), cannot be read again.
        if settings.password_file and not is_pipe(settings.password_file):
            users = users_of(front.host.store)
            self._password = PasswordFile(settings.password_file, users, front.host.log_warn)

        self._context: Reloadable[ClientContexts] | None = None
        if settings.tls_port:
            self._context = watch_client_contexts(settings, logger.warning)
            self._buffer = make_buffer()  # all TLS clients share it for receiving
            # When too many handshakes are pending, the oldest is closed. That limit must be reached
            # before peers that connect and stay silent have taken all descriptors.
            files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
            self._handshakes = PendingHandshakes(
                loop, min(HANDSHAKES_MAX, files_max // 2), HANDSHAKE_SECONDS_MAX
            )

        make_port = partial(make_port, on_refusal=front.count_refusal)
        is_plain = settings.tls_port != settings.port
        protocol = self._plain if is_plain else self._secured
        self._ports = [make_port(loop, listener, protocol)]
        for other in others:
            is_plain = other.family == socket.AF_UNIX or other.getsockname()[1] != settings.tls_port
            self._ports.append(make_port(loop, other, self._plain if is_plain else self._secured))

    def add(self, port: ClientPort) -> None:
        """Close another port along with these."""
        self._ports.append(port)

    def _plain(self) -> Dispatcher:
        return Dispatcher(self._make_connection())

    def tls_context(self) -> ssl.SSLContext | None:
        """The context for the next TLS client, or None without a TLS port. For any thread."""
        kept = self._context
        return None if kept is None else kept.get().for_mode(self._settings.tls_auth_clients)

    def _secured(self) -> SecuredStream:
        context = self.tls_context()
        if context is None:
            raise broken("a port for TLS has certificates")  # names the violated invariant
        return SecuredStream(
            self._plain, context, self._buffer, self._handshakes, self._handshake_failed
        )

    def _handshake_failed(self, error: Exception | None) -> None:
        """Log a failed handshake, at a limited rate. `error` is None after an orderly close."""
        now = self._loop.time()
        if error is not None and now >= self._silent_until:
            self._silent_until = now + WARN_SECONDS
            logger.warning("TLS handshake with a client failed: %s", reason_of(error))

    def second_passed(self) -> None:
        """Reload the password and the certificates if their files have changed."""
        if self._password is not None:
            self._password.refresh()
        if self._context is not None:
            self._context.get()

    def info(self) -> list[dict[str, object]]:
        """Describe the password's file and the certificate for monitoring, if there are any."""
        found = [] if self._password is None else [self._password.info()]
        if (kept := self._context) is not None:
            found.append({**kept.info(), "expires": kept.get().expires})
        return found

    def refused(self) -> list[str]:
        """Name those of the two whose files could not be reloaded. For any thread."""
        return [kept.refused for kept in (self._password, self._context) if kept and kept.refused]

    def stop_accepting(self) -> None:
        """Close the listeners. Existing connections stay open."""
        for port in self._ports:
            port.stop_accepting()

    def close(self) -> None:
        """End all connections."""
        for port in self._ports:
            port.close()
