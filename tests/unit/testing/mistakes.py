"""A program in which every command makes a mistake.

Each is marked as safe, so that neither the static check nor the guard reports it before the nodes
are compared.
"""

from __future__ import annotations

import os
import random
import time
from typing import Any

from pyraft_fast import Machine, read, write
from pyraft_fast.machines.purity import pure

LIMIT = 10
SEEN: list[str] = []
unseen = pure(reason="nodes that are compared must show it")


class Mistakes(Machine):
    texts: dict[str, str]
    lists: dict[str, list[str]]
    numbers: dict[str, float]

    @write
    @unseen
    def clock(self) -> None:
        self.numbers["clock"] = time.time()

    @write
    @unseen
    def dice(self) -> None:
        self.numbers["dice"] = random.random()

    @write
    @unseen
    def environment(self) -> None:
        self.texts["by"] = os.environ.get("SHOP_OWNER", "nobody")

    @write
    @unseen
    def counter(self) -> int:
        SEEN.append("one more")
        return len(SEEN)

    @write
    @unseen
    def order(self, words: list[str]) -> None:
        self.lists["all"] = list(set(words))

    @write
    @unseen
    def keys(self, words: list[str]) -> None:
        for word in set(words):
            self.texts[word] = word

    @write
    @unseen
    def limit(self) -> None:
        self.numbers["limit"] = LIMIT

    @write
    def put(self, word: str) -> None:
        self.lists["all"] = [word]

    @read
    def spoil(self) -> int:
        self.lists["all"].append("more")
        return len(self.lists)


@unseen
def do_clock(node: Any, words: Any) -> None:
    node.data["at"] = time.time()


def do_spoil(node: Any, words: Any) -> int:
    node.data["list"].append("more")
    return len(node.data["list"])


def do_put(node: Any, words: Any) -> None:
    node.data["list"] = words[1:]
