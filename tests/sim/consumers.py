"""Clients that add to a stream, and a consumer group that shares its entries.

IDs must grow in the order of the commands that created them. Each entry is delivered as new to one
consumer, reaches others only through a claim, and is never delivered after its acknowledgement. By
the end, every entry has been delivered.
"""

import asyncio
from typing import Any, Final, NamedTuple

from tests.sim.kinds import Client, Kind
from tests.sim.lines import is_doubtful, is_refused

WRITERS: Final = 2
NAMES: Final = ("ann", "bob", "cid")
GROUP: Final = "group"
ALL: Final = "100000"

Id = tuple[int, int]


class Step(NamedTuple):
    """One stream command, with the IDs in its reply, if it got one."""

    begun: float
    ended: float
    what: str  # add new old claim ack
    ids: list[Id]


def id_of(word: str) -> Id:
    """Parse an ID into a tuple that sorts in stream order."""
    milliseconds, _, number = word.partition("-")
    return int(milliseconds), int(number)


class Consumers(Kind):
    """The producers and consumers of one stream."""

    name = "streams"

    def begin(self) -> None:
        self.stream = self.key("stream")
        self.steps: list[Step] = []
        self.texts: dict[str, Any] = {}  # text of an entry -> the answer to its XADD
        self.delivered: dict[Id, str] = {}
        self.patient: list[asyncio.Future[Any]] = []  # replies that are awaited until the end
        for _ in range(WRITERS):
            self.spawn(self._add())
        for consumer in NAMES:
            self.spawn(self._consume(consumer))

    async def _add(self) -> None:
        client, world = Client(self.lines), self.simulation.world
        while await self.think(0.06):
            text, begun = self.next_value(), world.now
            answer = self.texts[text] = await client.ask("xadd", self.stream, "*", "text", text)
            if type(answer) is str:
                self.steps.append(Step(begun, world.now, "add", [id_of(answer)]))

    # Consumers

    async def _consume(self, consumer: str) -> None:
        client, rng = Client(self.lines), self.random
        while await self.think(0.04):
            what = rng.choice(("new", "new", "new", "new", "old", "claim"))
            ids = await self._read(client, consumer, what, str(rng.randint(1, 3)))
            for entry_id in ids:
                if rng.random() < 0.8:
                    await self._acknowledge(client, entry_id)

    async def _read(self, client: Client, consumer: str, what: str, count: str) -> list[Id]:
        """Ask for entries in the way that `what` names, and return the IDs received."""
        world, rng = self.simulation.world, self.random
        begun = world.now
        if what == "claim":
            idle = rng.choice(("0", "0", "50")) if count != ALL else "0"
            answer = await client.ask(
                "xautoclaim", self.stream, GROUP, consumer, idle, "0-0", "count", count
            )
            entries = answer[1] if isinstance(answer, list) else []
        else:
            words = ["xreadgroup", "group", GROUP, consumer, "count", count]
            if what == "new" and count != ALL and rng.random() < 0.6:
                words += ["block", rng.choice(("0", "20", "300"))]
            words += ["streams", self.stream, ">" if what == "new" else "0"]
            waiting = await client.send(*words)
            patience = rng.uniform(0.0, 0.3) if rng.random() < 0.2 else None
            if patience is None:
                self.patient.append(waiting)
            if count != ALL and not await self.wait(waiting, patience):
                client.leave()
                return []
            answer = await waiting
            entries = answer[0][1] if isinstance(answer, list) else []
            if is_refused(answer) or is_doubtful(answer):
                await asyncio.sleep(0.05)
            elif isinstance(answer, Exception):  # NOGROUP
                await client.ask("xgroup", "create", self.stream, GROUP, "0", "mkstream")
        ids = [id_of(entry[0]) for entry in entries]
        self.delivered.update((id_of(name), fields[1]) for name, fields in entries)
        self.steps.append(Step(begun, world.now, what, ids))
        return ids

    async def _acknowledge(self, client: Client, entry_id: Id) -> None:
        begun = self.simulation.world.now
        answer = await client.ask("xack", self.stream, GROUP, "{}-{}".format(*entry_id))
        if type(answer) is int:
            ids = [entry_id] * answer
            self.steps.append(Step(begun, self.simulation.world.now, "ack", ids))

    def is_at_rest(self) -> bool:
        stream = self.data().get(self.stream)
        group = None if stream is None else stream.groups.get(GROUP)
        is_read = group is None or group.last_id == stream.last_id
        return is_read or all(answer.done() for answer in self.patient)

    async def settle(self) -> None:
        """Check that no entry is pending at two consumers, then let one consumer finish the
        rest."""
        client = Client(self.lines)
        await client.insist("xgroup", "create", self.stream, GROUP, "0", "mkstream")
        owners: dict[Id, str] = {}
        for consumer in NAMES:
            for entry_id in await self._read(client, consumer, "old", ALL):
                self.require(
                    entry_id not in owners,
                    "an entry is pending at one consumer",
                    entry_id,
                    owners.get(entry_id),
                    consumer,
                )
                owners[entry_id] = consumer
        await self._read(client, NAMES[0], "new", ALL)
        for entry_id in await self._read(client, NAMES[0], "claim", ALL):
            await self._acknowledge(client, entry_id)
        left = await client.ask("xpending", self.stream, GROUP)
        self.require(left[0] == 0, "nothing is left to be done", left)

    # Final checks

    def judge(self) -> None:
        self._judge_ids()
        new = [one for step in self.steps if step.what == "new" for one in step.ids]
        self.require(len(set(new)) == len(new), "an entry is new to one consumer", sorted(new))
        done: dict[Id, float] = {}
        for step in self.steps:
            for entry_id in step.ids if step.what == "ack" else ():
                self.require(entry_id not in done, "an entry is done once", entry_id)
                done[entry_id] = step.ended
        for step in self.steps:
            for entry_id in step.ids if step.what not in ("add", "ack") else ():
                self.require(
                    step.begun <= done.get(entry_id, step.begun),
                    "an acknowledged entry is not delivered again",
                    entry_id,
                    step,
                )

    def _judge_ids(self) -> None:
        added = {one: step for step in self.steps if step.what == "add" for one in step.ids}
        newest: list[tuple[float, Id]] = sorted((step.ended, one) for one, step in added.items())
        for entry_id, step in added.items():
            before = [one for ended, one in newest if ended < step.begun]
            self.require(not before or max(before) < entry_id, "ids grow", entry_id, before[-1:])
            self.require(entry_id in self.delivered, "every entry is delivered", entry_id, step)
        shown = list(self.delivered.values())
        self.require(len(set(shown)) == len(shown), "an entry is added once", shown)
        for text in shown:
            self.require(not is_refused(self.texts[text]), "a refused entry is not stored", text)
