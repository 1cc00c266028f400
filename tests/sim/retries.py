"""Programs that call a handler through `node.retrying`, each in the process of its node."""

import asyncio
from collections.abc import Iterator
from decimal import Decimal
from random import Random
from types import SimpleNamespace
from typing import Any, Final

from pyraft_fast._calling import operation, sessions
from pyraft_fast._calling.program import ProgramSender
from pyraft_fast.errors import SURELY_NOT, TooLate
from pyraft_fast.raft import Key, write_handler
from tests.sim.kinds import Kind

CALLERS: Final = 2
TIMEOUTS_SECONDS: Final = (0.3, 4.0, 4.0)
POLL_SECONDS: Final = 0.02


@write_handler
def stamp(node: Any, key: Key, mark: str) -> tuple[str, Decimal]:
    """Leave a mark, and answer with types that RESP lacks."""
    node.call("append", key, f"<{mark}>")
    return mark, Decimal(1)


def seeded(seed: int) -> Iterator[tuple[object, str, Any]]:
    """Replacements that let the seed decide the pauses and the names of sessions."""
    rng = Random(f"{seed} retries")
    yield operation, "random", rng
    yield sessions, "secrets", SimpleNamespace(token_urlsafe=lambda size: rng.randbytes(size).hex())


class Retriers(Kind):
    """Each call leaves its mark once if it was answered, never if it was refused."""

    name = "retrying"

    def begin(self) -> None:
        self.trail = self.key("stamps")
        self.outcomes: dict[str, Any] = {}  # by mark; None if the caller has died with its node
        for _ in range(CALLERS):
            self.spawn(self._keep_calling())

    async def _keep_calling(self) -> None:
        while await self.think(0.02):
            machine = self.random.choice([*self.simulation.machines.values()])
            if machine.is_up and machine.service is not None:
                await self._call(machine, self.next_name())

    async def _call(self, machine: Any, mark: str) -> None:
        service = machine.service
        self.outcomes[mark] = None
        machine.call_soon(self._send, machine, mark)
        while self.outcomes[mark] is None and machine.is_up and machine.service is service:
            await asyncio.sleep(POLL_SECONDS)

        outcome = self.outcomes[mark]
        if isinstance(outcome, list | tuple):
            self.require(outcome == (mark, Decimal(1)), "a repeat gets the same answer", outcome)

    def _send(self, machine: Any, mark: str) -> None:
        node, loop = machine.host, machine.service.loop
        if node._sender.clock is not loop:
            node._sender = ProgramSender(node, loop)
        calls = node.retrying(self.random.choice(TIMEOUTS_SECONDS))
        answer = calls.call("stamp", self.trail, mark)
        answer._is_awaited = True  # or its `__del__` would run code at a time that no seed decides
        answer.future.add_done_callback(lambda done: self.outcomes.update({mark: done.value}))

    def judge(self) -> None:
        trail = str(self.data().get(self.trail, ""))
        for mark, outcome in self.outcomes.items():
            if isinstance(outcome, list | tuple):
                allowed = {1}
                self.simulation.count("retried call")
            elif isinstance(outcome, (*SURELY_NOT, TooLate)):
                allowed = {0}
            else:
                allowed = {0, 1}
            count = trail.count(f"<{mark}>")
            self.require(count in allowed, "a retried call takes effect once", mark, outcome, count)
