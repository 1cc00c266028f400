"""A client for `interleaving`, which records each command, its timing and its reply."""

import contextlib
import socket
from collections import deque
from typing import Any

UNANSWERED = object()


class Op:
    """A command, and the log positions at which it was sent and answered."""

    def __init__(self, words: list[str], token: str, low: int, sent_at: float) -> None:
        self.words = words
        self.token = token  # a unique value that it writes
        self.low = low  # the log position when it was sent
        self.high = -1  # the log position when its reply arrived
        self.sent_at = sent_at
        self.answered_at = self.progress_at = 0.0
        self.reply: Any = UNANSWERED
        self.is_late = False  # sent to a node that has failed

    @property
    def code(self) -> str:
        """The error code of the reply, or "" if it is not an error."""
        reply = self.reply
        return reply[1:].split()[0] if isinstance(reply, str) and reply[:1] == "-" else ""

    def __repr__(self) -> str:
        sent, answered = f"{self.low} ({self.sent_at:.3f})", f"{self.high} ({self.answered_at:.3f})"
        reply = "no answer" if self.reply is UNANSWERED else repr(self.reply)
        return f"{' '.join(self.words)!r} sent at {sent}: {reply} at {answered}"


def parsed(data: bytes) -> tuple[Any, int] | None:
    """The first reply in `data` and its length, or None if it is incomplete."""
    end = data.find(b"\r\n")
    if end < 0:
        return None
    mark, text, used = data[:1], data[1:end].decode(), end + 2
    if mark in b"$*" and text == "-1":
        return None, used
    if mark == b"$":
        size = int(text)
        whole = len(data) >= used + size + 2
        return (data[used : used + size].decode(), used + size + 2) if whole else None
    if mark == b"*":
        items = []
        for _ in range(int(text)):
            item = parsed(data[used:])
            if item is None:
                return None
            items.append(item[0])
            used += item[1]
        return items, used
    return (int(text) if mark == b":" else text if mark == b"+" else "-" + text), used


class Client:
    """A socket and the commands that were sent on it.

    Each item in `open` awaits a reply. It is an op, a fixed reply that we expect, or the ops of a
    transaction, which are answered together. `transactions` lists every transaction.
    """

    def __init__(self, address: Any) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(address)
        self.socket.setblocking(False)
        self.ops: list[Op] = []
        self.transactions: list[list[Op]] = []
        self.open: deque[Op | str | list[Op]] = deque()
        self.data = b""
        self.is_local = False
        self.is_closed = False

    def send(self, ops: list[Op], together: bool = False) -> None:
        lines = [" ".join(op.words) for op in ops]
        self.ops += ops
        if together:
            lines = ["multi", *lines, "exec"]
            self.open.extend(["OK", *["QUEUED"] * len(ops), ops])
            self.transactions.append(ops)
        else:
            self.open.extend(ops)
        with contextlib.suppress(BrokenPipeError):  # the node has stopped
            self.socket.send("".join(line + "\r\n" for line in lines).encode())

    def replies(self) -> list[tuple[Op, Any]]:
        """The replies that have arrived, in order, each with its op."""
        with contextlib.suppress(BlockingIOError, ConnectionResetError):
            while data := self.socket.recv(1 << 16):
                self.data += data
            self.is_closed = True
        found: list[tuple[Op, Any]] = []
        while self.data and (one := parsed(self.data)) is not None:
            reply, size = one
            self.data = self.data[size:]
            assert self.open, f"{reply!r} was not asked for"
            due = self.open.popleft()
            if isinstance(due, Op):
                found.append((due, reply))
            elif isinstance(due, str):
                assert reply == due
            else:
                told = reply if isinstance(reply, list) else [reply] * len(due)
                found += zip(due, told, strict=True)
        return found
