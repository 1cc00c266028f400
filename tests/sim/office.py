"""A machine with timers, waiting writes, a unique index, leases and bad calls, and its clients.

Its writes check their own rules, and note what is wrong in the state. So a fault leaves a trace
even if nobody got the answer.
"""

import asyncio
import contextlib
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast import Index, Leases, Machine, Timers, read, write
from pyraft_fast.errors import RaftException
from tests.sim.kinds import Client, Kind
from tests.sim.lines import is_doubtful, is_refused
from tests.sim.loop import running_process

LEASE_SECONDS: Final = 0.3
SLOW_SECONDS: Final = 0.3
OVERDUE_SECONDS: Final = 5.0  # after which a healthy cluster has run its timers


@dataclass
class Account:
    email: str

    @property
    def folded(self) -> str | None:
        if self.email == "broken":
            raise ValueError(self.email)
        return self.email.lower() or None


class Speechless(RaftException):
    def __str__(self) -> Any:
        return 7


class Office(Machine):
    wrong: list[str]
    beats: int = 0
    timers: Timers
    planned: dict[str, str]  # the name of each key's newest timer
    rung: dict[str, int]
    jobs: list[str]
    taken: dict[str, str]  # by ticket
    accounts: dict[str, Account]
    by_email: Index[Account] = Index("accounts", "folded", unique=True)
    locks: Leases[str, str]
    promised_ms: int = 0
    done: dict[str, int]
    walks: int = 0
    files: dict[str, int]  # the last walk that has seen each, or minus the one that it was added in
    files_in_order: Index[int] = Index.by_key("files")

    @write
    def beat(self, seconds: float = 0) -> None:
        running_process().take_time(seconds)
        self.beats += 1

    @read
    def state(self) -> dict[str, Any]:
        fields = "planned", "rung", "taken", "done"
        overdue = [key for key, one in self.timers.items() if one.due <= self.now]
        emails = [one.folded for one in self.accounts.values()]
        counts = [self.by_email[email].count() for email in emails]
        wrong = ["the index differs"] * (counts != [*map(emails.count, emails)])
        return {name: dict(getattr(self, name)) for name in fields} | {
            "wrong": self.wrong + wrong, "jobs": self.jobs, "timers": [*self.timers],
            "overdue": overdue, "emails": [*filter(None, emails)],
            "is_locked": "lock" in self.locks,
        }  # fmt: skip

    @write
    def plan(self, key: str, name: str, seconds: float) -> None:
        self.planned[key] = name
        due_ms = self._work.store.now_ms + seconds * 1000
        self.timers.after(seconds, key=key).ring(key, name, due_ms)

    @write
    def unplan(self, key: str) -> None:
        if self.timers.cancel(key) != (self.planned.pop(key, None) is not None):
            self.wrong.append(f"timer {key} is lost, or has outlived its call")

    @write
    def ring(self, key: str, name: str, due_ms: float) -> None:
        """A delay is kept by the log's clock, whatever corrections `self.now` gets."""
        if self.planned.pop(key, None) != name or self._work.store.now_ms < due_ms - 2:
            self.wrong.append(f"timer {name} is replaced, cancelled or early")
        self.rung[name] = self.rung.get(name, 0) + 1

    @write
    def put(self, job: str) -> None:
        self.jobs.append(job)

    @write(waits=True)
    def take(self, ticket: str, seconds: float) -> str | None:
        if not self.jobs:
            self.wait(seconds)
        job = self.taken[ticket] = self.jobs.pop(0)
        return job

    @write
    def claim(self, name: str, email: str) -> None:
        self.accounts[name] = Account(email)

    @write
    def toggle_file(self, name: str) -> None:
        if self.files.pop(name, None) is None:
            self.files[name] = -self.walks
        if "walk" not in self.timers:
            self.walks += 1
            self.walk()

    @write
    def walk(self, after: str | None = None) -> None:
        page = self.files_in_order.page_items(after=after, limit=2)
        for name, walk in page.items:
            if walk == self.walks:
                self.wrong.append(f"walk {walk} has seen {name} twice")
            self.files[name] = self.walks
            if self.files_in_order.keys(high=name) != sorted(n for n in self.files if n <= name):
                self.wrong.append(f"the range of files up to {name} is wrong")
        if page.next:
            self.timers.after(0.01, key="walk").walk(page.next)
        elif any(abs(walk) != self.walks for walk in self.files.values()):
            self.wrong.append(f"walk {self.walks} has missed a file")

    @write
    def lock(self, owner: str) -> bool:
        now_ms = self._work.store.now_ms
        if self.locks.get("lock", owner) != owner:
            return False
        if "lock" not in self.locks and now_ms < self.promised_ms:
            self.wrong.append(f"{owner} finds that a lease has ended early")
        self.locks["lock"], self.promised_ms = owner, now_ms + int(LEASE_SECONDS * 1000)
        self.locks.expire("lock", LEASE_SECONDS)
        return True

    @write
    def misbehave(self, how: str, name: str) -> None:
        process = running_process()
        self.done[name] = self.done.get(name, 0) + 1
        if how == "slow":
            process.take_time(SLOW_SECONDS)
        elif how == "set a key":
            with contextlib.suppress(RuntimeError):
                process.machine.host.data["leak"] = name
        elif how == "raise":
            raise process.world.random.choice((SystemExit, Speechless))
        elif process.machine.simulation.nemesis.allows_bad_calls:
            process.machine.fail_in_call(how)

    @read
    def stumble(self) -> None:
        running_process().machine.fail_in_call("crash")

    @write
    def misbehave_later(self, how: str, name: str, count: int) -> None:
        for number in range(count):
            self.timers.after(0.05, key=f"{name} {number}").misbehave(how, f"{name} {number}")


class OfficeKind(Kind):
    """Clients of the office. `answers` has the reply to each named call."""

    machine = Office
    state: dict[str, Any]

    def repeat(self, step: Any, seconds: float) -> None:
        async def run() -> None:
            client = Client(self.lines)
            while await self.think(seconds):
                await step(client)

        self.spawn(run())

    async def settle(self) -> None:
        await self.read_state()
        self.require(not self.state["wrong"], "a machine's own checks hold", self.state["wrong"])

    async def read_state(self) -> None:
        words = await Client(self.lines).read("office.state")
        self.state = _dict(words)
        for name in ("planned", "rung", "taken", "done"):
            self.state[name] = _dict(self.state[name])


def _dict(words: Any) -> dict[Any, Any]:
    return dict(zip(words[::2], words[1::2], strict=True))


class Alarms(OfficeKind):
    name = "timers"

    def begin(self) -> None:
        self.answers: dict[str, Any] = {}
        self.repeat(self._plan, 0.03)
        self.repeat(self._toggle, 0.1)

    async def _toggle(self, client: Client) -> None:
        """Change the dict that a job walks in steps. The machine checks each walk itself."""
        await client.ask("office.toggle_file", f"file {self.random.randrange(12)}")

    async def _plan(self, client: Client) -> None:
        key, name = self.key(f"alarm {self.random.randrange(3)}"), self.next_name()
        if self.random.random() < 0.15:
            await client.ask("office.unplan", key)
        else:
            seconds = self.random.choice((0, 0.01, 0.05, 0.3))
            self.answers[name] = await client.ask("office.plan", key, name, seconds)

    async def settle(self) -> None:
        until = self.simulation.world.now + OVERDUE_SECONDS
        await super().settle()
        while overdue := self.state["planned"].keys() & self.state["overdue"]:
            self.require(self.simulation.world.now < until, "a due timer runs", overdue)
            await asyncio.sleep(0.2)
            await super().settle()

    def judge(self) -> None:
        state = self.state
        self.require(state["planned"].keys() <= {*state["timers"]}, "no timer is lost", state)
        self.require({*state["rung"].values()} <= {1}, "a timer runs once", state["rung"])
        refused = {name for name, answer in self.answers.items() if is_refused(answer)}
        self.require(not refused & state["rung"].keys(), "a write that failed has no effect")


class Workers(OfficeKind):
    name = "waiting"

    def begin(self) -> None:
        self.answers: dict[str, Any] = {}
        self.repeat(self._put, 0.02)
        for _ in range(2):
            self.repeat(self._take, 0.005)

    async def _put(self, client: Client) -> None:
        await client.ask("office.put", self.next_name())

    async def _take(self, client: Client) -> None:
        ticket, seconds = self.next_name(), self.random.choice((0.005, 0.02, 0.05))
        self.answers[ticket] = await client.ask("office.take", ticket, seconds)

    def judge(self) -> None:
        taken = self.state["taken"]
        for ticket, answer in self.answers.items():
            if not is_doubtful(answer):
                told = None if is_refused(answer) else answer
                self.require(taken.get(ticket) == told, "a worker is told of its job", ticket, told)
        jobs = [*taken.values(), *self.state["jobs"]]
        self.require(len(jobs) == len({*jobs}), "a job is taken once", jobs)


class Claims(OfficeKind):
    name = "unique indexes"

    def begin(self) -> None:
        for _ in range(2):
            self.repeat(self._claim, 0.05)

    async def _claim(self, client: Client) -> None:
        line, pick = await client.dial(), self.random.choice
        emails = [*"xXyYzZ", "", "broken"]
        await asyncio.gather(*(line.send("office.claim", pick("abc"), pick(emails)) for _ in "12"))
        if isinstance(state := await client.ask("office.state"), list):
            self.state = _dict(state)
            self.judge()

    def judge(self) -> None:
        emails = self.state["emails"]
        self.require(len(emails) == len({*emails}), "a unique index has no duplicates", emails)


class Holders(OfficeKind):
    name = "leases"

    def begin(self) -> None:
        for _ in range(2):
            self.repeat(self._hold, 0.05)

    async def _hold(self, client: Client) -> None:
        owner = self.next_name()
        while await client.ask("office.lock", owner) == 1 and self.random.random() < 0.7:
            await asyncio.sleep(LEASE_SECONDS / 3)

    async def settle(self) -> None:
        await super().settle()
        while self.state["is_locked"]:  # `Kinds` limits the time
            await asyncio.sleep(LEASE_SECONDS)
            await super().settle()

    def judge(self) -> None:
        """The machine has checked its leases itself."""


class BadCalls(OfficeKind):
    name = "bad calls"

    def begin(self) -> None:
        self.answers: dict[str, Any] = {}
        if not self.is_calm:
            self.repeat(self._call, 0.15)

    async def _call(self, client: Client) -> None:
        name = self.next_name()
        how = self.random.choice(
            ("slow", "slow", "set a key", "set a key", "raise", "crash", "hang")
        )
        if self.random.random() < 0.3:
            await client.ask("office.misbehave_later", how, name, 1)
        else:
            self.answers[name] = await client.ask("office.misbehave", how, name)

    def judge(self) -> None:
        done = self.state["done"]
        self.require({*done.values()} <= {1}, "a write takes effect once", done)
        for name, answer in self.answers.items():
            is_right = is_doubtful(answer) or (name in done) == (answer is None)
            self.require(is_right, "an answer says whether a write took effect", name, answer)


OFFICE_KINDS: Final = (Alarms, Workers, Claims, Holders, BadCalls)
