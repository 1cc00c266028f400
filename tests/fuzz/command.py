"""The command line of a fuzzer that checks one input at a time."""

import argparse
from collections.abc import Callable
from random import Random


class Difference(AssertionError):
    """Two implementations disagree on an input. The message is printed in full."""


def run(about: str, difference: Callable[[Random], str | None], count: int) -> int:
    """Check the requested number of inputs (default `count`). Return 1 at the first difference.

    `difference` makes one input and compares the results. It returns "" or None if they agree.
    Otherwise it returns a description or raises Difference.
    """
    parser = argparse.ArgumentParser(description=about.splitlines()[0])
    parser.add_argument("--count", type=int, default=count)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    rng = Random(options.seed)
    for number in range(options.count):
        try:
            found = (difference(rng) or "")[:2000]
        except Difference as error:
            found = str(error)
        if found:
            print(f"seed {options.seed}, input {number}: {found}")
            return 1
    print(f"seed {options.seed}: {options.count} inputs, no difference")
    return 0
