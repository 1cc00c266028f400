"""The format of a stored folder, and how its nodes are started and questioned.

Each file in `folders/` is a compressed tar archive that an earlier release has filled:

    n1, n2, n3      the data directories of its killed nodes, or
    backup          a backup or an archive
    program.py      the program that wrote them
    expected.json   an `Expected`

Both `write` and the tests use this module, so they ask their questions in the same way.
"""

import contextlib
import os
import signal
import socket
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec

from tests.e2e.cluster import (
    LOOPBACK,
    WAIT_SECONDS,
    Node,
    alive,
    children_of,
    eventually,
)

FOLDERS: Final = Path(__file__).with_name("folders")
PROGRAMS: Final = Path(__file__).with_name("programs")
# The words of a command. Each character stands for one byte, here and in the answers.
Words = Sequence[str]
# Two commands of our own. Neither is sent to a node.
GROUP: Final = "GROUP"  # `GROUP 1` sends the following commands to group 1
UNTIL: Final = "UNTIL"  # `UNTIL 0 LLEN jobs` repeats `LLEN jobs` until it answers 0
# Raft may keep or discard these keys, so KEYS leaves them out.
UNACKNOWLEDGED: Final = "unacknowledged:"
NOT_YET: Final = ("CLUSTERDOWN", "LOADING", "TRYAGAIN")  # the command has had no effect

Dialogue = list[tuple[Words, Any]]


class Expected(msgspec.Struct):
    """How the old release was run, and what it answered."""

    level: int
    python: str
    environment: dict[str, str]
    groups: int
    reads: Dialogue  # of all its data
    writes: Dialogue  # which it took after the files were saved
    later_reads: Dialogue  # of all its data after those writes


def unpack(name: str, place: Path) -> Expected:
    with tarfile.open(FOLDERS / f"{name}.tar.xz") as archive:
        archive.extractall(place, filter="data")
    # The upgrade to 0.12 asks for this edit, which must not keep an old log from being replayed.
    program = place / "program.py"
    if program.exists():
        program.write_text(program.read_text().replace(".values(year)", ".values(low=year)"))
    return msgspec.json.decode((place / "expected.json").read_bytes(), type=Expected)


def start(nodes: Iterable[Node], members: Sequence[Node], *flags: str) -> None:
    for node in nodes:
        others = ",".join(f"{one.nid}/{one.addr}" for one in members if one is not node)
        node.start(*(["-e", others] if others else []), *flags)


def freeze(node: Node) -> list[int]:
    """Send SIGSTOP to all processes of a node, and return their pids."""
    pids = [node.pid]
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP)
        pids += children_of(pid)
    return pids


def kill(node: Node) -> None:
    """Send SIGKILL to all processes of a node. They are frozen first, so that none can react."""
    if node.process is None or node.process.poll() is not None:
        return
    pids = freeze(node)
    for pid in reversed(pids):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    node.process.wait(WAIT_SECONDS)
    eventually(lambda: not any(map(alive, pids)), what=f"the end of {pids}")


class Connection:
    """A client that returns RESP2 answers as JSON can hold them. An error is a dict."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.group = 0
        self._streams: dict[int, BinaryIO] = {}

    def close(self) -> None:
        for stream in self._streams.values():
            stream.close()

    def ask(self, *words: Any) -> Any:
        """Send a command, and repeat it while the node is not ready for it."""
        if words[0] == GROUP:
            self.group = int(words[1])
            return None
        if words[0] == UNTIL:
            return eventually(lambda: str(self.ask(*words[2:])) == words[1], what=self.node.text)

        def attempt() -> list[Any]:
            self.send(words)
            answer = self.receive()
            is_early = isinstance(answer, dict) and answer["error"].startswith(NOT_YET)
            return [] if is_early else [answer]

        (answer,) = eventually(attempt, what=lambda: f"{words}\n{self.node.text()}")
        return _in_order(words[0], answer) if isinstance(answer, list) else answer

    def send(self, *commands: Sequence[Any]) -> None:
        stream = self._stream()
        for words in commands:
            stream.write(b"*%d\r\n" % len(words))
            for word in words:
                raw = str(word).encode("latin-1")
                stream.write(b"$%d\r\n%s\r\n" % (len(raw), raw))
        stream.flush()

    def receive(self) -> Any:
        stream = self._stream()
        line = stream.readline().decode("latin-1")
        assert line, f"the node has closed the connection:\n{self.node.text()}"
        match line[0], line[1:-2]:
            case "$" | "*", "-1":
                return None
            case "$", length:
                return stream.read(int(length) + 2)[:-2].decode("latin-1")
            case "*", count:
                return [self.receive() for _ in range(int(count))]
            case ":", number:
                return int(number)
            case "-", text:
                return {"error": text}
        return line[1:-2]

    def _stream(self) -> BinaryIO:
        def connect() -> socket.socket:
            assert self.node.process.poll() is None, f"the node has exited:\n{self.node.text()}"
            address = LOOPBACK, self.node.port + 2 * self.group
            with contextlib.ExitStack() as stack:
                connection = stack.enter_context(socket.create_connection(address, WAIT_SECONDS))
                # A killed node's port may still take a connection, which is then reset.
                connection.sendall(b"PING\r\n")
                with connection.makefile("rb") as replies:
                    if not replies.readline():
                        raise ConnectionResetError
                stack.pop_all()
            return connection

        if self.group not in self._streams:
            with eventually(connect, what=self.node.text) as connection:
                self._streams[self.group] = connection.makefile("rwb")
        return self._streams[self.group]


@contextlib.contextmanager
def connected(node: Node) -> Iterator[Connection]:
    with contextlib.closing(Connection(node)) as connection:
        yield connection


def _in_order(command: str, answer: list[Any]) -> list[Any]:
    """Sort the answers whose order Redis leaves open."""
    match command.upper():
        case "KEYS":
            return sorted(key for key in answer if not key.startswith(UNACKNOWLEDGED))
        case "SMEMBERS" | "TLS":
            return sorted(answer)
        case "HGETALL":
            return sorted(map(list, zip(answer[::2], answer[1::2], strict=True)))
    return answer


def differences(node: Node, dialogue: Dialogue) -> list[str]:
    """Repeat a dialogue, and describe each answer that has changed."""
    with connected(node) as connection:
        answers = [(words, old, connection.ask(*words)) for words, old in dialogue]
    return [
        f"{' '.join(words)!a:.100} answers {new!a:.500} instead of {old!a:.500}"
        for words, old, new in answers
        if new != old
    ]
