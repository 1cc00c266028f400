"""Fuzz groups of log records against their twin: python -m tests.fuzz.fuzz_group --count N

Records come in every size and at every offset of a sector, and many are full of zeros. Some
records, numbers and votes are invalid. The seed decides everything. The exit status is 1 if they
differ.
"""

import sys
from collections.abc import Callable
from random import Random
from typing import Any

from pyraft_fast._native import _entry
from pyraft_fast.errors import InvariantError, RaftException
from tests.fuzz.command import run
from tests.support.twins import group_twin

EDGES = (0, 1, 254, 255, 256, 257, 447, 448, 511, 512, 513, 1023, 1024)
VOTES = ("", "1", "n_1", "é", "\udc80", "\ud800", "v" * 31, "v" * 300, "v" * 700, "v" * 2000)
NUMBERS = (0, 1, 127, 128, 255, 256, 2**16, 2**32, 2**40, 2**63 - 1, 2**63, 2**64 - 1)
BAD_NUMBERS = (-1, 2**64, 2**70)


def outcome(function: Callable[..., Any], *args: Any) -> Any:
    """Return the result, or else the error's class, or the message of a broken invariant."""
    try:
        return function(*args)
    except InvariantError as error:
        return str(error)
    except (RaftException, OverflowError) as error:
        return type(error)


def random_size(rng: Random) -> int:
    return rng.choice((rng.randrange(40), rng.choice(EDGES), rng.randrange(3000)))


def random_payload(rng: Random) -> bytes:
    """Alternate noise with runs of zeros, which are often nearly a sector and hold a few bytes."""
    parts = []
    for _ in range(rng.choice((1, 1, 2, 5))):
        zeros = bytearray(random_size(rng))
        for _ in range(rng.choice((0, 0, 1, 2, 9))):
            if zeros:
                zeros[rng.randrange(len(zeros))] = rng.randrange(1, 256)
        parts += [zeros, rng.randbytes(random_size(rng))]
    rng.shuffle(parts)
    return b"".join(parts[: rng.randrange(1, len(parts) + 1)])


def many_blanks(rng: Random) -> bytes:
    """More ranges of blank sectors than a STATE record lists."""
    return b"".join(
        bytes(rng.randrange(900, 1400)) + rng.randbytes(rng.choice((1, 600, 1100)))
        for _ in range(rng.randrange(30, 60))
    )


def random_records(rng: Random, first: int) -> list[bytes]:
    records = []
    for number in range(rng.choice((0, 1, 1, 2, 3, 30))):
        payload = many_blanks(rng) if rng.random() < 0.01 else random_payload(rng)
        index = min(first + number, 2**64 - 1)
        term = rng.choice(NUMBERS)
        records.append(_entry.seal(2, index, term, 3, 4, 5, 6, 1, payload))
    return records


def spoiled(rng: Random, records: list[bytes]) -> list[bytes]:
    """Maybe make one record too short, too long, missing or duplicated, or change its header."""
    bad = list(records)
    if bad and rng.random() < 0.3:
        at = rng.randrange(len(bad))
        cut = rng.choice((0, 63, 64, len(bad[at]) - 1))
        changed = bytearray(bad[at])
        changed[rng.randrange(24)] ^= 1 << rng.randrange(8)
        bad[at : at + 1] = rng.choice(
            ([bad[at][:cut]], [bad[at] + b"\0"], [bytes(changed)], [], [bad[at], bad[at]])
        )
    return bad


def random_number(rng: Random) -> int:
    return rng.choice(BAD_NUMBERS if rng.random() < 0.01 else NUMBERS)


def difference(rng: Random) -> str:
    """Compare one random group; "" when both agree."""
    first = rng.choice(NUMBERS[:-1])
    records = spoiled(rng, random_records(rng, first))
    last = rng.choice((first - 1, first, first + 3, rng.choice(NUMBERS)))
    commit = rng.choice((0, first - 2, first - 1, first, rng.choice(NUMBERS)))
    args = (records, max(0, min(last, 2**64 - 2)), max(0, commit))
    got, wanted = (outcome(module.check_records, *args) for module in (_entry, group_twin))
    if got != wanted:
        return f"check_records{args} is {got}, not {wanted}"
    offset = rng.choice((8 * rng.randrange(1000), rng.randrange(5000), random_number(rng)))
    numbers = (random_number(rng), random_number(rng), offset)
    more = (random_number(rng), random_number(rng), random_number(rng))
    vote = rng.choice(VOTES)
    group = (records, *numbers, *more, vote, random_number(rng))
    got, wanted = (outcome(module.seal_group, *group) for module in (_entry, group_twin))
    if got != wanted:
        return f"seal_group{group} is {got}, not {wanted}"
    return ""


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 10_000))
