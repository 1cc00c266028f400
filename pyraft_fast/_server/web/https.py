"""Lets the port of `--http` speak TLS, with the certificates and rules of the port for clients.

Health checks often have no certificate, so the same port also takes plain connections. `access`
decides what those may see.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import HTTP_CONNECTIONS_MAX
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import watch_client_contexts
from pyraft_fast._security.handshakes import PendingHandshakes
from pyraft_fast._security.tunnel import Tunnel, make_buffer

HANDSHAKE_SECONDS_MAX: Final = 10.0


class Https:
    """Makes the protocols of one port's connections. Raises ConfigError for unusable files."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        # The port for clients watches the same files, and logs their changes.
        self._contexts = watch_client_contexts(settings, lambda text: None)
        self._encrypted, self._decrypted = make_buffer(), make_buffer()

    def around(
        self, make: Callable[[], asyncio.Protocol], loop: asyncio.AbstractEventLoop
    ) -> Callable[[], Tunnel]:
        """Return a factory of protocols, each of which calls `make` once any handshake is done."""
        handshakes = PendingHandshakes(loop, HTTP_CONNECTIONS_MAX, HANDSHAKE_SECONDS_MAX)
        return lambda: Tunnel(
            _Unbuffered(make, self._decrypted),
            self._contexts.get().for_mode(self._settings.tls_auth_clients),
            self._encrypted,
            is_server=True,
            handshakes=handshakes,
            is_plain_taken=True,
        )


class _Unbuffered(asyncio.BufferedProtocol):
    """Stands between a `Tunnel`, which fills a buffer, and aiohttp, which takes bytes."""

    _above: asyncio.Protocol

    def __init__(self, make: Callable[[], asyncio.Protocol], buffer: memoryview) -> None:
        self._make = make
        self._buffer = buffer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._above = self._make()
        self._above.connection_made(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._above.data_received(bytes(self._buffer[:nbytes]))

    def eof_received(self) -> bool | None:
        return self._above.eof_received()

    def connection_lost(self, error: Exception | None) -> None:
        self._above.connection_lost(error)

    def pause_writing(self) -> None:
        self._above.pause_writing()

    def resume_writing(self) -> None:
        self._above.resume_writing()
