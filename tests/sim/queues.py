"""Clients that block in BLPOP and related commands while others push. Some leave while blocked.

Each element is pushed once, so it ends up with one client or in the data. It may be missing only if
a pop took effect without its client's knowledge, because the node died or could not put the element
back. On a healthy cluster none is missing, and the longest waiter is served first.

Some clients wait alone for one element on a private key. No other client takes it, so a missed
wake-up leaves the client waiting.
"""

import asyncio
from collections import Counter
from typing import Any, Final, NamedTuple

from tests.sim.kinds import REST_SECONDS, Client, Kind
from tests.sim.lines import LOST, is_doubtful, is_refused

TAKERS: Final = 5
ALONE: Final = 4
ALONE_SECONDS: Final = (0.01, 0.5)  # upper bounds on the delay before the push
WAITING_IN_LINE: Final = 3
MEETINGS: Final = 20
MEETINGS_SECONDS: Final = 0.03  # all meetings start within this time
MEETING_SECONDS: Final = 0.004  # the longest gap between a blocking pop and its push
LEAVING_SECONDS: Final = 0.01  # a client leaves within this time after a push
SECONDS: Final = ("0e", "0e", "0.05", "0.3", "1.0")  # timeouts; the pop's number is appended
POPS: Final = ("blpop", "brpop", "bzpopmin", "blmove")


class Pop(NamedTuple):
    """A blocking command. Its timeout is unique, so that it can be found in the log."""

    words: list[str]
    answer: asyncio.Future[Any]

    @property
    def keys(self) -> list[str]:
        """The keys that it pops from."""
        return self.words[1:2] if self.words[0] == "blmove" else self.words[1:-1]

    @property
    def element(self) -> str:
        """The element that it received, or "" if there was none."""
        value = self.answer.result() if self.answer.done() else None
        if isinstance(value, list):
            return str(value[1])
        return value if type(value) is str else ""

    @property
    def is_uncertain(self) -> bool:
        """Whether the node has answered that it does not know the outcome."""
        answer = self.answer.result() if self.answer.done() else LOST
        return answer is not LOST and is_doubtful(answer)


class Queues(Kind):
    """The clients that push, and the clients that block."""

    name = "queues"

    def begin(self) -> None:
        self.pops: list[Pop] = []
        self.patient: list[Pop] = []  # pops whose clients wait until the end
        self.pushed: dict[str, Any] = {}  # element -> the answer to its push
        self.lists = [self.key("queue"), self.key("other")]
        self.scored, self.moved = self.key("scored"), self.key("moved")
        self.own: list[str] = []  # keys with a single waiting client
        self.takers = [Client(self.lines) for _ in range(TAKERS)]
        self.spawn(self._push())
        for taker in self.takers:
            self.spawn(self._take(taker))
        for _ in range(ALONE):
            self.spawn(self._wait_alone())

    async def _push(self) -> None:
        client, rng = Client(self.lines), self.random
        while await self.think(0.04):
            new = [self.next_value() for _ in range(rng.choice((1, 1, 1, 2, 3)))]
            if rng.random() < 0.3:
                scores = [word for element in new for word in (rng.randint(1, 9), element)]
                answer = await client.send("zadd", self.scored, *scores)
            else:
                push = rng.choice(("rpush", "lpush"))
                answer = await client.send(push, rng.choice(self.lists), *new)
            if rng.random() < 0.5:  # disconnect a client that may be about to get the element
                await asyncio.sleep(rng.random() * LEAVING_SECONDS)
                rng.choice(self.takers).leave()
            self.pushed.update(dict.fromkeys(new, await answer))

    def _command(self) -> list[str]:
        rng = self.random
        self.count += 1
        seconds = f"{rng.choice(SECONDS)}{self.count:07d}"
        name = rng.choice(POPS)
        if name == "bzpopmin":
            return [name, self.scored, seconds]
        if name == "blmove":
            return [name, rng.choice(self.lists), self.moved, "left", "right", seconds]
        return [name, *rng.sample(self.lists, rng.choice((1, 2))), seconds]

    async def _take(self, client: Client) -> None:
        rng = self.random
        while await self.think(0.03):
            words = self._command()
            pop = Pop(words, await client.send(*words))
            self.pops.append(pop)
            patience = rng.uniform(0.0, 0.2) if rng.random() < 0.3 else None
            if patience is None:
                self.patient.append(pop)
            if not await self.wait(pop.answer, patience):
                client.leave()
            elif is_refused(pop.answer.result()) or is_doubtful(pop.answer.result()):
                await asyncio.sleep(0.05)

    async def _wait_alone(self) -> None:
        client, pusher, rng = Client(self.lines), Client(self.lines), self.random
        while await self.think(0.1):
            element = self.next_name()
            key = self.key(f"for {element}")
            self.own.append(key)
            words = ["blpop", key, f"0e{self.count:07d}"]
            pop = Pop(words, await client.send(*words))
            self.pops.append(pop)
            self.patient.append(pop)
            await asyncio.sleep(rng.random() * rng.choice(ALONE_SECONDS))
            while is_refused(answer := await pusher.ask("rpush", key, element)):
                pusher.leave()  # another node may take it
            self.pushed[element] = answer
            if type(answer) is not int or not await self.wait(pop.answer):
                client.leave()

    def is_at_rest(self) -> bool:
        data = self.data()
        return not any(
            data.get(key) for pop in self.patient if not pop.answer.done() for key in pop.keys
        )

    async def settle(self) -> None:
        if self.is_calm:
            await self._stand_in_line()
        if self.is_calm and self.simulation.shape.digests == "all":  # empty replies are held back
            await asyncio.gather(*(self._meet(number) for number in range(MEETINGS)))

    async def _meet(self, number: int) -> None:
        """Race a blocking pop against the push of its element."""
        client, pusher, key = Client(self.lines), Client(self.lines), self.key(f"meeting {number}")
        await pusher.dial()
        await asyncio.sleep(self.random.random() * MEETINGS_SECONDS)
        answer = await client.send("blpop", key, "0")
        await asyncio.sleep(self.random.random() * MEETING_SECONDS)
        await pusher.ask("rpush", key, "x")
        await asyncio.wait([answer], timeout=REST_SECONDS)
        self.require(answer.done(), "a blocked client gets new elements", key)

    async def _stand_in_line(self) -> None:
        """Check that blocked clients are served in the order of their arrival."""
        key = self.key("line")
        while not self.simulation.members():  # a leader hands over to a higher priority
            await asyncio.sleep(0.01)
        machine = self.random.choice(self.simulation.members())
        pusher = Client(self.lines)
        await pusher.insist("blpop", key, "0.001")
        waiting = []
        for _ in range(WAITING_IN_LINE):
            line = self.lines.dial(machine)
            waiting.append(line.send("blpop", key, "0"))
            while not line.is_parked:
                await asyncio.sleep(0.01)
        for number, answer in enumerate(waiting):
            await pusher.ask("rpush", key, str(number))
            await asyncio.wait(waiting[number:], return_when=asyncio.FIRST_COMPLETED)
            self.require(
                answer.done() and answer.result() == [key, str(number)],
                "the longest waiter is served first",
                machine.nid,
                number,
                waiting,
            )

    # Final checks

    def judge(self) -> None:
        data = self.data()
        left = [one for key in (*self.lists, *self.own) for one in data.get(key, ())]
        scored = data.get(self.scored)
        left += [] if scored is None else list(scored.scores)
        moved = list(data.get(self.moved, ()))
        given = Counter(pop.element for pop in self.pops if pop.words[0] != "blmove")
        given.update(left + moved)
        for element, answer in self.pushed.items():
            most = 0 if is_refused(answer) else 1
            self.require(
                given[element] <= most,
                "an element is given once, if it was pushed",
                element,
                answer,
                given[element],
            )
        for pop in self.pops:
            self.require(
                pop.words[0] != "blmove" or pop.element in ("", *moved),
                "a moved element is in its destination",
                pop,
            )
        lost = [
            one for one, answer in self.pushed.items() if type(answer) is int and not given[one]
        ]
        self.require(len(lost) <= self._doubts(), "no element is lost", lost, self._doubts())

    def _doubts(self) -> int:
        """Count the elements that may have been popped without their clients' knowledge."""
        logged = {words[-1] for words in self.simulation.checks.effects if words[0] in POPS}
        pops = [pop for pop in self.pops if pop.words[-1] in logged and pop.words[0] != "blmove"]
        if self.is_calm:  # a node that still fetches snapshots may answer UNCERTAIN
            return sum(pop.is_uncertain for pop in pops)
        return sum(not pop.element for pop in pops)
