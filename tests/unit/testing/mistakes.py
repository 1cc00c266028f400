"""Handlers that each make a mistake, and a machine that may do the same."""

import os
import random
import time
from typing import Any

from pyraft_fast import Machine, write

LIMIT = 10
SEEN: list[str] = []


def do_clock(node: Any, words: Any) -> None:
    node.data["at"] = time.time()


def do_dice(node: Any, words: Any) -> None:
    node.data["dice"] = _roll(random)  # the search of the source does not follow a parameter


def _roll(dice: Any) -> Any:
    return dice.random()


def do_environment(node: Any, words: Any) -> None:
    node.data["by"] = os.environ.get("SHOP_OWNER", "nobody")


def do_counter(node: Any, words: Any) -> int:
    SEEN.append("one more")
    return len(SEEN)


def do_order(node: Any, words: Any) -> None:
    node.data["all"] = list(set("abcdefgh"))


def do_keys(node: Any, words: Any) -> None:
    for word in set("abcdefgh"):
        node.data[word] = word


def do_limit(node: Any, words: Any) -> None:
    node.data["limit"] = LIMIT


def do_put(node: Any, words: Any) -> None:
    node.data["list"] = ["a"]


HANDLERS = {
    name[3:]: [function, "we", 0, 0]
    for name, function in list(globals().items())
    if name.startswith("do_")
}


class Anything(Machine):
    values: dict[str, Any]

    @write
    def everything(self) -> int:
        SEEN.append("one more")
        self.values.update(
            {word: [time.time(), random.random(), LIMIT] for word in set("abcdefgh")}
        )
        return len(SEEN)
