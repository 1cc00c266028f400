"""Clients of a typed machine whose writes use real randomness and their node's own clock.

Every booking takes the next number, and checks that the table, its order and its index agree with
that. So a write that ran on a wrong state leaves a trace, even if nobody got its answer. Nodes with
an odd program have a second release of the machine, with another parameter, and with a field
that is new, one that is renamed, and one that is widened.
"""

import asyncio
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, ClassVar, Final
from uuid import uuid4

from msgspec.msgpack import decode

from pyraft_fast import Index, Machine, Stored, Table, read, write
from pyraft_fast._commands.envelope import session_name, wrap_answer
from pyraft_fast._store.words import raw
from pyraft_fast.errors import RaftException
from pyraft_fast.protocol._plain import pack_plain, unpack_plain
from tests.sim.kinds import Client, Kind
from tests.sim.lines import LOST, is_doubtful, is_refused
from tests.sim.loop import running_process

LIFETIME_SECONDS: Final = 0.03


@dataclass
class Booking:
    number: int
    drawn: str
    at: float
    visits: int = 0


@dataclass
class Guest:
    __pydantic_config__: ClassVar = {"extra": "ignore"}

    name: str


@dataclass
class Ticket:
    number: int
    drawn: str


class Overdrawn(RaftException):
    code = "OVERDRAWN"


class Ledger(Machine):
    bookings: dict[str, Booking]
    by_number: Index[Booking] = Index("bookings", "number", sums="visits")
    count: int = 0
    booked_at: datetime | None = None
    trail: str = "-" * 600  # long enough to be logged as patches
    wrong: list[str]
    guest: Guest | None = None
    passes: Table[str, int]
    jobs: dict[str, bool]
    taken: dict[str, int]

    def _book(self, name: str, kind: Any, *more: Any) -> list[Any]:
        newest = [next(reversed(self.bookings))] if self.count else []
        if name in self.bookings or len(self.bookings) != self.count:
            self.wrong.append(f"{name} is booked twice, or the table has another size")
        elif self.by_number.keys(limit=1, reverse=True) != newest:
            self.wrong.append(f"{name} finds an index that differs from its table")
        if self.now == self.booked_at:
            self.wrong.append(f"{name} has the moment of the previous booking")
        self.booked_at = self.now
        self.count += 1
        self.trail += f"<{name}>"
        at = running_process().loop.time()
        booking = self.bookings[name] = kind(self.count, uuid4().hex, at, 0, *more)
        for other in newest:
            self.bookings[other].visits += 1
        if self.by_number.sum("visits", low=2) != max(self.count - 2, 0):
            self.wrong.append(f"{name} finds a sum that differs from its table")
        return [booking.number, booking.drawn]

    @write
    def book(self, name: str) -> list[Any]:
        return self._book(name, Booking)

    @write
    def invite(self, guest: Guest) -> Ticket:
        if b"is_admin" in self._fields.data.get("guest", b""):
            self.wrong.append("is_admin is stored, though no class declares it")
        self.guest = guest
        return Ticket(*self.book(guest.name))

    @write
    def fail(self, name: str) -> None:
        raise Overdrawn(self._book(name, Booking)[0])

    @read
    def total(self) -> int:
        return self.count

    @write
    def renew(self, key: str, name: str) -> int:
        """Returns when the pass would have ended, by the log's clock, or 0 if it had."""
        left = self.passes.seconds_left(key) if key in self.passes else None
        self.passes[key] = self.passes.get(key, 0) + 1
        self.passes.expire(key, LIFETIME_SECONDS)
        return 0 if left is None else self._work.store.now_ms + round(1000 * left)

    @write
    def put(self, name: str) -> None:
        self.jobs[name] = True

    @write(waits=True)
    def take(self, seconds: float) -> str | None:
        for name in self.jobs:
            del self.jobs[name]
            self.taken[name] = self.taken.get(name, 0) + 1
            return name
        return self.wait(seconds)


@dataclass
class NotedBooking:
    number: int
    token: Annotated[str, Stored(name="drawn")]
    at: float | None
    visits: int
    note: Annotated[str, Stored(missing="")]

    @property
    def drawn(self) -> str:
        return self.token


class NotedLedger(Ledger, name="ledger"):
    bookings: dict[str, NotedBooking]  # type: ignore[assignment]

    @write
    def book(self, name: str, note: str = "") -> list[Any]:
        return self._book(name, NotedBooking, note)

    @write
    def fail(self, name: str) -> None:
        raise Overdrawn(self._book(name, NotedBooking, "")[0])


RELEASES: Final = (Ledger, NotedLedger)


class Ledgers(Kind):
    """Clients that book in every way, renew passes, and wait for jobs."""

    name = "machines"

    def begin(self) -> None:
        self.booked: dict[str, tuple[float, float, Any]] = {}  # sent, answered, answer
        self.totals: list[tuple[float, float, int]] = []
        self.noted: set[str] = set()
        self.marked: set[str] = set()  # sent in a transaction
        self.ends: dict[str, int] = {}
        self.jobs: list[str] = []
        self._other, self._taker = Client(self.lines), Client(self.lines)
        for way in (self._alone, self._pipelined, self._retried, self._with_keys, self._packed):
            self.spawn(self._repeat(way, 0.05))
        self.spawn(self._repeat(self._renew, LIFETIME_SECONDS))
        self.spawn(self._repeat(self._work, 0.1))

    async def _repeat(self, step: Any, seconds: float) -> None:
        client = Client(self.lines)
        while await self.think(seconds):
            await step(client)

    async def _note(self, name: str, asked: Any) -> None:
        sent = self.simulation.world.now
        answer = await asked
        self.booked[name] = sent, self.simulation.world.now, answer

    async def _alone(self, client: Client) -> None:
        name = self.next_name()
        line = await client.dial()
        notes = [name] if line.machine.host and NotedLedger in line.machine.host.machines else []
        self.noted.update(notes)
        await self._note(name, line.send("ledger.book", name, *notes))
        sent = self.simulation.world.now
        if type(total := await client.ask("ledger.total")) is int:
            self.totals.append((sent, self.simulation.world.now, total))

    async def _packed(self, client: Client) -> None:
        """Call as a Python client does, whose records stay bytes on their way."""
        line, name = await client.dial(), self.next_name()

        async def invite() -> Any:
            answer = await line.send(
                "ledger.invite@1", pack_plain([{"name": name, "is_admin": True}])
            )
            return [*unpack_plain(raw(answer)).values()] if type(answer) is str else answer

        if await line.send("client", "setinfo", "calls", "packed") == "OK":
            await self._note(name, invite())
        client.leave()

    async def _pipelined(self, client: Client) -> None:
        line, names = await client.dial(), [self.next_name() for _ in range(4)]
        sent = [line.send(self.random.choice(("ledger.book", "ledger.fail")), one) for one in names]
        await asyncio.gather(*map(self._note, names, sent))

    async def _retried(self, client: Client) -> None:
        name, now_ms = self.next_name(), await client.ask("raft.clock")
        if type(now_ms) is not int:
            return
        session = session_name(self.key("session"), keeps_types=self.count % 2 == 0)
        words = "raft.once", session, self.count, now_ms + 20_000, "ledger.book", name

        async def insist() -> Any:
            twin = await self._other.send(*words)  # a late copy, perhaps on another node
            answer = await client.ask(*words)
            while (is_doubtful(answer) or is_refused(answer)) and not self.resting.done():
                answer = await client.ask(*words)
            answers = map(_without_wrapper, (answer, await twin))
            return next((one for one in answers if isinstance(one, list)), LOST)

        await self._note(name, insist())

    async def _with_keys(self, client: Client) -> None:
        line, name, marks = await client.dial(), self.next_name(), self.key("marks")
        if self.random.random() < 0.5 and await line.send("watch", marks, "bag") != "OK":
            return client.leave()

        async def run() -> Any:
            for words in (["multi"], ["append", marks, f"<{name}>"], ["ledger.book", name]):
                line.send(*words)
            answer = await line.send("exec")
            return answer[1] if isinstance(answer, list) else answer

        self.marked.add(name)
        return await self._note(name, run())

    async def _renew(self, client: Client) -> None:
        name = self.next_name()
        if type(end_ms := await client.ask("ledger.renew", "pass", name)) is int:
            self.ends[name] = end_ms

    async def _work(self, client: Client) -> None:
        taking = await self._taker.send("ledger.take", 0.2)
        if await self.think(0.05):
            await client.ask("ledger.put", self.next_name())
        if await self.wait(taking) and isinstance(taking.result(), str):
            self.jobs.append(taking.result())

    # Final checks

    def judge(self) -> None:
        states = [_state(one) for one in self.simulation.members()]
        state = states[0]
        self.require(all(one == state for one in states), "the same machine state on every node")
        fields, bookings = state["ledger"], state["ledger.bookings"]
        self.require(
            not fields.get("wrong"), "a write sees the writes before it", fields.get("wrong")
        )
        numbers = [one["number"] for one in bookings.values()]
        trail = "".join(f"<{name}>" for name in bookings)
        is_whole = numbers == [*range(1, fields.get("count", 0) + 1)]
        self.require(is_whole and fields.get("trail", "").lstrip("-") == trail, "no write is lost")
        visits = {one["visits"] for one in [*bookings.values()][:-1]}
        self.require(visits <= {1}, "no write is lost", visits)
        self._judge_answers(bookings)
        times = self.simulation.checks.renewed_ms
        late = [name for name, end_ms in self.ends.items() if 0 < end_ms <= times[name]]
        self.require(not late, "a write sees no item that has expired", late)
        is_once = len({*self.jobs}) == len(self.jobs) and {*state["ledger.taken"].values()} <= {1}
        self.require(is_once, "a job is taken once", self.jobs)

    def _judge_answers(self, bookings: dict[str, Any]) -> None:
        marks, seen = self.data().get(self.key("marks"), ""), []
        for name, (sent, answered, answer) in self.booked.items():
            booking = bookings.get(name)
            if isinstance(answer, list):
                stored = booking and [booking["number"], booking["drawn"]]
                self.require(stored == answer, "an answer is what was stored", name, answer, stored)
                seen.append((sent, answered, answer[0]))
            elif not is_doubtful(answer):
                self.require(booking is None, "a write that failed has no effect", name, answer)
            if booking is not None and name in self.noted:
                self.require(booking.get("note") == name, "no field is dropped", name, booking)
            if name in self.marked:
                # As in Redis, a command that fails undoes no other.
                may_fail = name in self.simulation.checks.doomed
                count = marks.count(f"<{name}>")
                is_whole = count == (booking is not None) or (may_fail and count == 1)
                self.require(is_whole, "a transaction happens as a whole", name, answer)
        for _, answered, number in (*seen, *self.totals):
            stale = [one for one in (*seen, *self.totals) if one[0] > answered and one[2] < number]
            self.require(not stale, "calls are linearizable", answered, number, stale)


def _state(machine: Any) -> dict[str, dict[str, Any]]:
    """A node's ledger, without the help of its class."""
    state = {}
    for store_name in ("ledger", "ledger.bookings", "ledger.jobs", "ledger.taken"):
        items = machine.host.store.databases.enter(store_name).data.items()
        state[store_name] = {
            name: decode(one) if type(one) is bytes else one for name, one in items
        }
    return state


def _without_wrapper(reply: Any) -> Any:
    """In RESP2, the map around the answer to a session that keeps types is a flat list."""
    if isinstance(reply, list) and reply[:1] == list(wrap_answer(None)):
        return reply[1]
    if isinstance(reply, dict) and reply.keys() == wrap_answer(None).keys():
        (reply,) = reply.values()
    return reply
