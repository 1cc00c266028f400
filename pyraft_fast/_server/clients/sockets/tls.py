"""A client's connection with TLS, between the loop's transport and `Dispatcher`.

    socket ◄─► transport ◄─► SecuredStream ◄─► Dispatcher

The base class `Tunnel` does the handshake and the encryption, and calls the protocol on top of it
`_above`. This subclass decrypts straight into the parser's buffer, which saves a copy. A peer
counts as a client only once its handshake has succeeded.
"""

import ssl
from collections.abc import Callable

from pyraft_fast._security.handshakes import PendingHandshakes
from pyraft_fast._security.tunnel import Tunnel
from pyraft_fast._server.clients.sockets.dispatcher import Dispatcher
from pyraft_fast.errors import fatal_errors


class SecuredStream(Tunnel):
    """The transport of a TLS client. It creates the `Dispatcher` after the handshake.

    `buffer` receives encrypted bytes, `handshakes` limits the unfinished handshakes, and `failed`
    hears of one that fails. `Tunnel` calls `_begin` after the handshake, and `_deliver` on input.
    """

    _above: Dispatcher

    def __init__(
        self,
        make: Callable[[], Dispatcher],
        context: ssl.SSLContext,
        buffer: memoryview,
        handshakes: PendingHandshakes,
        failed: Callable[[Exception | None], None],
    ) -> None:
        super().__init__(
            None, context, buffer, is_server=True, handshakes=handshakes, failed=failed
        )
        self._make = make

    def _begin(self) -> None:
        self._above = self._make()
        super()._begin()

    def _deliver(self) -> None:
        """Decrypt all received records before dispatching, so that a pipeline stays one batch."""
        dispatcher = self._above
        parser = dispatcher.input.parser

        # After a read that fills the buffer, TLS may hold more plaintext, even if no encrypted
        # input is pending.
        size, count, is_full = 0, 1, True
        while self._is_reading and (is_full or self._incoming.pending):
            buffer = parser.get_buffer()
            count = self._read(buffer)  # -1 after an error, or if a record is incomplete
            if count <= 0:
                break
            is_full = count == len(buffer)
            parser.buffer_updated(count)
            size += count

        if size:
            with fatal_errors():
                dispatcher.input_arrived(size)
        if count == 0:  # the client has ended the stream
            self._end()
