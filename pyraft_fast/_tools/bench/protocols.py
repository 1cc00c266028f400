"""Just enough of RESP2 and of etcd's JSON gateway to send requests and recognize their replies."""

import base64
import http.client
import json
import socket
from collections.abc import Iterable, Sequence
from typing import Final

LOOPBACK: Final = "127.0.0.1"
TIMEOUT_SECONDS: Final = 60
NUMBER: Final = "__rand_int__"  # stands for twelve digits, and is as long as they are

Commands = Sequence[Sequence[str]]


def encode(*words: str) -> bytes:
    """Encode a command as RESP clients do."""
    encoded = (word.encode("utf-8", "surrogateescape") for word in words)
    parts = (b"$%d\r\n%b\r\n" % (len(word), word) for word in encoded)
    return b"*%d\r\n%b" % (len(words), b"".join(parts))


class Client:
    """A blocking connection. An error reply raises RuntimeError."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((LOOPBACK, port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._stream = self.socket.makefile("rb")

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self._stream.close()
        self.socket.close()

    def send(self, *words: str) -> None:
        self.socket.sendall(encode(*words))

    def reply(self) -> bytes:
        """Return the next reply as it came."""
        line = self._stream.readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        if line.startswith(b"-"):
            raise RuntimeError(line[1:].decode(errors="replace").strip())
        if line.startswith(b"$") and int(line[1:]) >= 0:
            return line + self._stream.read(int(line[1:]) + 2)
        if line.startswith(b"*"):
            return line + b"".join(self.reply() for _ in range(int(line[1:])))
        return line

    def ask_all(self, commands: Commands) -> list[bytes]:
        """Run commands as one pipeline, and return their replies."""
        self.socket.sendall(b"".join(encode(*words) for words in commands))
        return [self.reply() for _ in commands]

    def ask(self, *words: str) -> str:
        """Run a command whose reply is a single value, and return that as text."""
        self.send(*words)
        head, _, body = self.reply().decode(errors="surrogateescape").partition("\r\n")
        return body[:-2] if head.startswith("$") else head[1:]

    def info(self) -> dict[str, str]:
        return dict(line.split(":", 1) for line in self.ask("INFO").splitlines() if ":" in line)


class Resp:
    """The Redis protocol, as the load generator needs it."""

    delimiter = b"\n"  # all replies to a request contain this byte equally often
    error_mark = b"\n-"
    can_pipeline = True
    trailer: Commands = ()  # these end each pipeline, and do not count as requests

    def requests(self, commands: Commands, numbers: Iterable[int]) -> Iterable[bytes]:
        """Encode the commands once for each number, which replaces NUMBER in them."""
        template, mark = b"".join(encode(*words) for words in commands), NUMBER.encode()
        return (template.replace(mark, b"%012d" % number) for number in numbers)

    def read(self, client: Client, commands: Commands) -> bytes:
        """Read the replies to one request."""
        return b"".join(client.reply() for _ in commands)


class WaitAof(Resp):
    """Has each pipeline wait until the primary and one replica have synced its writes.

    WAITAOF alone can take a second. Its question reaches the replica together with the write, so
    the replica answers before it has synced, and then reports only once a second. After WAIT, the
    question is asked again.
    """

    trailer = (("WAIT", "1", "0"), ("WAITAOF", "1", "1", "0"))


class EtcdGateway(Resp):
    """Translates SET and GET for etcd's JSON gateway."""

    delimiter = b"}"
    error_mark = b'"code"'
    can_pipeline = False

    def requests(self, commands: Commands, numbers: Iterable[int]) -> Iterable[bytes]:
        ((name, *arguments),) = commands
        for number in numbers:
            words = (word.replace(NUMBER, f"{number:012d}").encode() for word in arguments)
            texts = (base64.b64encode(word).decode() for word in words)
            body = dict(zip(("key", "value"), texts, strict=False))
            yield self.post("kv/put" if name == "SET" else "kv/range", body)

    def read(self, client: Client, commands: Commands) -> bytes:
        with http.client.HTTPResponse(client.socket) as response:
            response.begin()
            body = response.read()
        if response.status != http.client.OK:
            raise RuntimeError(body.decode(errors="replace"))
        return body

    def post(self, path: str, body: dict[str, str]) -> bytes:
        text = json.dumps(body)
        head = f"POST /v3/{path} HTTP/1.1\r\nHost: bench\r\nContent-Length: {len(text)}"
        return f"{head}\r\n\r\n{text}".encode()
