"""Clients that increment counters with WATCH, GET, MULTI, SET and EXEC, while others use INCR.

One counter is a hash field, which commands change in place.

Each transaction that took effect incremented once and left a mark, and no two made the same
increment. All nodes must agree on whether it took effect, which is checked through the state after
each entry.
"""

import asyncio
from typing import Any, Final

from tests.sim.kinds import PAUSE_SECONDS, Client, Kind
from tests.sim.lines import Line, is_doubtful, is_refused

WATCHERS: Final = 4
FIELD: Final = "n"


class Watchers(Kind):
    """The clients that use WATCH, and the clients that use INCR."""

    name = "transactions"

    def begin(self) -> None:
        self.hash = self.key("hash")
        self.counters = [self.key("count"), self.key("sum"), self.hash]
        self.trail = self.key("trail")
        self.steps: dict[str, list[int]] = {counter: [] for counter in self.counters}
        self.doubts = dict.fromkeys(self.counters, 0)
        self.marks: dict[str, Any] = {}  # mark -> what EXEC answered
        for _ in range(WATCHERS):
            self.spawn(self._count_up())
        self.spawn(self._increase())

    async def _increase(self) -> None:
        client = Client(self.lines)
        while await self.think(0.08):
            counter = self.random.choice(self.counters)
            words = ["incr", counter] if counter != self.hash else ["hincrby", counter, FIELD, "1"]
            self._note(counter, await client.ask(*words))

    def _note(self, counter: str, step: Any) -> None:
        if type(step) is int:
            self.steps[counter].append(step)
        elif is_doubtful(step):
            self.doubts[counter] += 1

    async def _count_up(self) -> None:
        client = Client(self.lines)
        while await self.think(0.06):
            line = await client.dial()
            counters = self.random.sample(self.counters, self.random.choice((1, 2)))
            if not await self._try(line, counters):
                client.leave()  # abandoning its watches and any open transaction
                await asyncio.sleep(PAUSE_SECONDS)

    async def _try(self, line: Line, counters: list[str]) -> bool:
        """Increment all `counters` unless another client does. Return False if refused."""
        found = []
        for counter in counters:
            if await line.send("watch", counter) != "OK":
                return False
            words = ["get", counter] if counter != self.hash else ["hget", counter, FIELD]
            value = await line.send(*words)
            if isinstance(value, Exception) or is_doubtful(value):
                return False
            found.append(int(value or 0) + 1)
        if self.random.random() < 0.3:
            await asyncio.sleep(self.random.random() * 0.05)
        mark = self.next_name()
        sent = [line.send("multi")]
        for counter, step in zip(counters, found, strict=True):
            words = ["set", counter] if counter != self.hash else ["hset", counter, FIELD]
            sent.append(line.send(*words, step))
        sent.append(line.send("append", self.trail, f"<{mark}>"))
        verdict = self.marks[mark] = await line.send("exec")
        for counter, step in zip(counters, found, strict=True):
            self._note(counter, step if isinstance(verdict, list) else verdict)
        return verdict is None or isinstance(verdict, list)

    async def settle(self) -> None:
        """Check that an uncontended transaction succeeds on every node."""
        if not self.is_calm:
            return
        for machine in self.simulation.members():
            own = self.key(f"own {machine.nid}")
            await Client(self.lines).insist("watch", own)
            line = self.lines.dial(machine)
            for words in (["watch", own], ["multi"], ["set", own, "x"]):
                line.send(*words)
            verdict = await line.send("exec")
            self.require(verdict == ["OK"], "nobody has broken this watch", machine.nid, verdict)
            line.leave()

    # Final checks

    def judge(self) -> None:
        data = self.data()
        for counter, steps in self.steps.items():
            self.require(len(set(steps)) == len(steps), "no update is lost", counter, sorted(steps))
            value = data.get(counter, 0)
            total = int(value[FIELD] if isinstance(value, dict) else value)
            self.require(
                len(steps) <= total <= len(steps) + self.doubts[counter],
                "counters match the acknowledged updates",
                counter,
                total,
                len(steps),
                self.doubts[counter],
            )
        trail = data.get(self.trail, "")
        for mark, verdict in self.marks.items():
            shown = trail.count(f"<{mark}>")
            is_known = verdict is None or isinstance(verdict, list) or is_refused(verdict)
            self.require(
                shown == isinstance(verdict, list) if is_known else shown <= 1,
                "a transaction happens as a whole, and once",
                mark,
                verdict,
                shown,
            )
