"""A program with a node inside, which times its own calls when asked on its input."""

import json
import sys
from functools import partial

from pyraft_fast import Machine, raft, read, write
from pyraft_fast._tools.bench.generator import time_calls


class Prices(Machine):
    """The smallest useful machine."""

    cents: dict[str, int]

    @write
    def add(self, item: str, cents: int) -> None:
        self.cents[item] = self.cents.get(item, 0) + cents

    @read
    def get(self, item: str) -> int | None:
        return self.cents.get(item)


def main() -> None:
    """Run the node until its input ends."""
    with raft.make_default_node(machines=[Prices]) as node:
        for question in map(json.loads, sys.stdin):
            prices = node.reading(question["level"]).sync[Prices]
            add, get = partial(prices.add, "pen", 1), partial(prices.get, "pen")
            add()
            run = time_calls(add if question["is_write"] else get, question["seconds"])
            sys.stdout.write(json.dumps(run) + "\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
