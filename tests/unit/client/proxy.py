"""A loopback proxy that drops replies or holds back what a client sends."""

import contextlib
import socket
import threading
from collections.abc import Callable
from typing import Final, Self

READ_BYTES: Final = 65536


class Proxy:
    """Forwards traffic between clients and one server, with the faults that a test asks for."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.addr = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.loses: Callable[[bytes], bool] = lambda answer: False  # True: disconnect instead
        self.passes = threading.Event()  # clear it to hold back what clients send
        self.passes.set()
        self.answers: list[bytes] = []
        self._sockets = [self._listener]
        self._threads = [threading.Thread(target=self._accept)]
        self._threads[0].start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server = socket.create_connection(("127.0.0.1", self._port))
                self._sockets += [client, server]
                for work in (self._ask, self._answer):
                    self._threads.append(threading.Thread(target=work, args=(client, server)))
                    self._threads[-1].start()

    def _ask(self, client: socket.socket, server: socket.socket) -> None:
        """Forward the client's data, even if the client has gone by then."""
        with contextlib.suppress(OSError):
            while data := client.recv(READ_BYTES):
                self.passes.wait()
                server.sendall(data)
        self.passes.wait()
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_WR)

    def _answer(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(READ_BYTES):
                self.answers.append(data)
                if self.loses(data):
                    break
                with contextlib.suppress(OSError):  # the client may be gone
                    client.sendall(data)
        for each in (client, server):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def disconnect(self) -> None:
        """End the open connections, as a server's restart does."""
        for each in self._sockets[1:]:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.passes.set()
        for each in self._sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        for thread in self._threads:
            thread.join()
        for each in self._sockets:
            each.close()
