"""Clients whose replies can be compared between a node and redis-server."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import redis


def plain(answer: Any) -> Any:
    """A reply in comparable form. Sets are sorted, because Redis orders them differently."""
    if isinstance(answer, redis.ResponseError):
        return f"-{answer}"
    if isinstance(answer, list):
        return sorted(map(plain, answer), key=str) if is_texts(answer) else [*map(plain, answer)]
    return answer


def is_texts(answer: list[Any]) -> bool:
    return all(isinstance(one, str) for one in answer)


class Talker:
    """One connection. It returns errors as replies, and nil as None."""

    def __init__(self, port: int) -> None:
        self.line = redis.Connection("127.0.0.1", port, socket_timeout=20, decode_responses=True)

    def ask(self, command: str) -> Any:
        self.line.send_command(*command.split())
        try:
            return plain(self.line.read_response())
        except redis.ResponseError as error:
            return plain(error)

    def close(self) -> None:
        self.line.disconnect()


@contextmanager
def talkers(port: int, count: int) -> Iterator[list[Talker]]:
    with ExitStack() as stack:
        made = [Talker(port) for _ in range(count)]
        for one in made:
            stack.callback(one.close)
        yield made
