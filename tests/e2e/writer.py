"""A client that keeps writing while nodes are upgraded."""

import threading
from collections import Counter
from typing import Any

import redis

from tests.e2e.cluster import Node, eventually
from tests.support.samples import THINK_SECONDS


class Writer:
    """Sends commands to each node in turn until told to stop, and records the replies.

    It cycles through `commands`. A `#` in a key stands for the iteration number.
    """

    def __init__(self, nodes: list[Node], *commands: str) -> None:
        self.nodes = nodes
        self.commands = [command.split() for command in commands]
        self.done: Counter[str] = Counter()  # by name
        self.unknown: Counter[str] = Counter()
        self.answers: dict[str, Any] = {}  # by key
        self.errors: dict[str, set[str]] = {}  # by name
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        number = 0
        while not self.over.is_set():
            number += 1
            for name, key, *words in self.commands:
                key = key.replace("#", str(number))
                self.call(self.nodes[number % len(self.nodes)], name, key, *words)
                self.over.wait(THINK_SECONDS)

    def call(self, node: Node, name: str, key: str, *words: str) -> None:
        try:
            with node.client() as client:
                answer = client.execute_command(name, key, *words)
        except redis.ResponseError as error:
            self.errors.setdefault(name, set()).add(str(error))
            self.unknown[name] += str(error).startswith("UNCERTAIN")
        except redis.ConnectionError as error:
            self.unknown[name] += "connecting to" not in str(error)
        else:
            self.done[name] += 1
            self.answers[key] = answer

    def refusals(self, name: str) -> list[str]:
        """The errors that say which nodes lack a command."""
        return [error for error in self.errors.get(name, ()) if "was not executed: node" in error]

    def wait_for(self, name: str, count: int) -> None:
        """Wait until `name` has been acknowledged `count` more times."""
        wanted = self.done[name] + count
        eventually(lambda: self.done[name] >= wanted, what=lambda: f"{name}: {self.errors}")

    def stop(self) -> None:
        self.over.set()
        self.thread.join()
