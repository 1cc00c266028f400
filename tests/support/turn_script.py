"""Random scripts for `ScriptedNode`: what clients send, and what the node does meanwhile."""

import random
from collections.abc import Iterator
from typing import Any

from pyraft_fast._native._resp import encode_command
from tests.support.turn_world import OUTCOMES

NAMES = ["set", "SET", "add", "swap", "once", "once", "get", "get", "Get", "sum", "ping"]


def words_of(rng: random.Random) -> list[str]:
    draw = rng.random()
    if draw < 0.03:
        return [rng.choice(["nope", "get", "set"])]  # unknown, or too few words
    if draw < 0.04:
        return [rng.choice(["multi", "MULTI", "exec", "EXEC", "EXEC", "discard"])]
    if draw < 0.05:
        return ["auth", rng.choice(["ok", "raft"])]
    if draw < 0.08:
        name = rng.choice(["level", "level", "hello", "mute"])
        return [name, "ok", str(rng.randrange(3))]
    if draw < 0.14:
        return ["info", rng.choice(["slow", "done", *OUTCOMES])]
    if draw < 0.145:
        return [rng.choice(["set", "get", "info", "ping"]), rng.choice(["bye", "drop"])]
    name = rng.choice(NAMES)
    what = rng.choice(OUTCOMES) if rng.random() < 0.6 else "ok"
    if name.lower() in ("set", "add", "once", "swap") and rng.random() < 0.1:
        return [name, what, "unfit"]
    return [name, what]


def bytes_of(rng: random.Random) -> bytes:
    if rng.random() < 0.005:
        return b"*x\r\n"
    words = words_of(rng)
    return " ".join(words).encode() + b"\r\n" if rng.random() < 0.3 else encode_command(words)


def calls_of(rng: random.Random, names: list[str]) -> list[Any]:
    count = rng.randrange(1, 5)
    return [
        (rng.choice([0, 0, 3]), [rng.choice(names), rng.choice(OUTCOMES)]) for _ in range(count)
    ]


def script(rng: random.Random, steps: int) -> Iterator[tuple[Any, ...]]:
    """Yield steps in random order. Most of them let the node make progress."""
    for _ in range(steps):
        slot = rng.randrange(3)
        draw = rng.random()
        if draw < 0.4:
            data = b"".join(bytes_of(rng) for _ in range(rng.choice([0, 1, 3, 10, 30])))
            sizes = [rng.choice([1, 7, 40, 200, 1000]) for _ in range(rng.randrange(1, 12))]
            yield "come", slot, data, sizes
        elif draw < 0.5:
            yield rng.choice(
                [("turn_ends",)] * 9 + [("pipe", rng.random() < 0.3, rng.random() < 0.5)]
            )
        elif draw < 0.6:
            yield ("applied",)
        elif draw < 0.66:
            yield "confirm", rng.choice([0, 0, 1]), rng.random() < 0.2
        elif draw < 0.8:
            yield ("settle",)
        elif draw < 0.9:
            yield rng.choice(
                [
                    ("finish",),
                    ("finish",),
                    ("drain", slot),
                    ("drain", slot),
                    ("reap",),
                    ("keep", False),
                ]
            )
        elif draw < 0.95:
            yield "calls", calls_of(rng, ["set", "add", "once", "get", "sum"])
        else:
            yield rng.choice(
                [
                    ("stall", slot), ("stall", slot), ("stall", slot), ("keep", True),
                    ("foreign", calls_of(rng, ["set", "SET", "add"])), ("end", slot),
                    ("lead", rng.random() < 0.7), ("lose", slot), ("load", True, False),
                    ("close", rng.random() < 0.3),
                    ("load", False, False), ("load", False, rng.random() < 0.5),
                ]
            )  # fmt: skip
