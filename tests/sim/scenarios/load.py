"""Clients that keep reading and writing during a scenario. Their history must be linearizable."""

import asyncio
from itertools import count, pairwise
from random import Random
from typing import Any, Final

from pyraft_fast.errors import ReplyError
from tests.e2e.linearizability import FOREVER, Operation, Outcome, judge
from tests.sim.cluster import Client, Cluster, Node
from tests.sim.lines import SURELY_NOT

WRITES: Final = ("set", "incr", "append")  # each has one key, which is named after it
THINK_SECONDS_MAX: Final = 0.02


class Load:
    """`with Load(cluster, nodes)` runs two clients on each node. They reconnect when they must.

    They make progress at both ends of the block. Then the history is checked, with a last read of
    every key on each of these nodes.
    """

    def __init__(self, cluster: Cluster, nodes: list[Node]) -> None:
        self.cluster, self.nodes = cluster, nodes
        self.history: list[Operation] = []
        self.errors: list[str] = []
        self._random = Random(cluster.seed)
        self._values = count()
        self._answered = {f"{node.nid}{letter}": 0 for node in nodes for letter in "ab"}
        self._is_over = False

    def __enter__(self) -> Load:
        self.cluster.client().call("del", *WRITES)
        self._tasks = [
            self.cluster.spawn(self._work(node, f"{node.nid}{letter}"))
            for node in self.nodes
            for letter in "ab"
        ]
        self.progress()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        if error is not None:
            return
        self.progress()
        self._is_over = True
        for task in self._tasks:
            self.cluster.wait(task)
        for node in self.nodes:
            client = self.cluster.client(node)
            for key in WRITES:
                reading = self.cluster.spawn(self._ask(client, "last", "get", key))
                assert self.cluster.wait(reading), self.errors[-1]
        assert judge(self.history) == []

    def progress(self, replies: int = 10) -> None:
        """Wait until every client has had this many more commands succeed."""
        wanted = {name: answered + replies for name, answered in self._answered.items()}
        self.cluster.run_until(
            lambda: all(self._answered[name] >= wanted[name] for name in wanted),
            what="all clients make progress",
        )

    @property
    def longest_gap_seconds(self) -> float:
        """The longest time between two acknowledged writes."""
        writes = [op for op in self.history if op.kind != "get" and op.outcome is Outcome.OK]
        return max(later.returned - one.returned for one, later in pairwise(writes))

    async def _work(self, node: Node, name: str) -> None:
        client = None
        while not self._is_over:
            await asyncio.sleep(self._random.uniform(0, THINK_SECONDS_MAX))
            if client is None or client.is_closed:
                if not (node.is_up and node.port_of_clients):
                    continue
                client = Client(self.cluster, node)
            key = self._random.choice(WRITES)
            kind = self._random.choice((key, key, "get"))
            self._answered[name] += await self._ask(client, name, kind, key)

    async def _ask(self, client: Client, name: str, kind: str, key: str) -> bool:
        """Send one command and record it. Return whether it succeeded."""
        argument = f"<{next(self._values)}>" if kind in ("set", "append") else None
        reply = client.send(kind, key, *filter(None, [argument]))
        result: Any = None
        try:
            result, outcome = await reply, Outcome.OK
        except (ReplyError, ConnectionError) as error:
            self.errors.append(str(error))
            outcome = Outcome.FAILED if str(error).startswith(SURELY_NOT) else Outcome.UNKNOWN
        returned = FOREVER if outcome is Outcome.UNKNOWN else self.cluster.now
        self.history.append(
            Operation(key, kind, argument, reply.sent, returned, outcome, result, name)
        )
        return outcome is Outcome.OK
