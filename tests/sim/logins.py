"""Clients that log in at any node, while an operator keeps changing their password."""

import asyncio

from pyraft_fast._store.rules import SCOPED_KEYS
from tests.sim.kinds import Client, Kind
from tests.sim.lines import is_refused
from tests.sim.machine import Machine


class Logins(Kind):
    """A node that lags may accept an old password, so revocations are checked at the end."""

    name = "users"

    def begin(self) -> None:
        self.user = self.key("clerk").replace(" ", "-")
        self.passwords: list[str] = []  # that may have been set, in order
        self.refused: list[str] = []
        self.acknowledged: list[str] = []
        self.spawn(self._change())
        self.spawn(self._work())

    async def _change(self) -> None:
        client = Client(self.lines)
        while await self.think(0.1):
            password = self.next_name().replace(" ", "-")
            self.passwords.append(password)
            rules = "reset", "on", f">{password}", "~clerk:*", "+incr", "+eval", "+rank", "+keys"
            answer = await client.ask("acl", "setuser", self.user, *rules)
            if is_refused(answer):
                self.refused.append(password)
            elif answer == "OK":
                self.acknowledged.append(password)

    async def _work(self) -> None:
        while await self.think(0.05):
            client = Client(self.lines)
            line, password = await client.dial(), self.random.choice(self.passwords[-2:] or ["-"])
            was_refused = password in self.refused
            if await line.send("auth", self.user, password) == "OK":
                self.require(not was_refused, "a refused change to a user has no effect", password)
                script = "return redis.call('incr', 'forbidden')"
                for words in (["incr", "clerk:count"], ["incr", "forbidden"], ["eval", script, 0]):
                    await line.send(*words)
                if line.machine.host is not None and line.machine.host.store.level >= SCOPED_KEYS:
                    await line.send("rank", "clerk:ranks", 1)  # it begins with another key
                if isinstance(keys := await line.send("keys", "*"), list):
                    is_own = all(key.startswith("clerk:") for key in keys)
                    self.require(is_own, "a user sees only its own keys", keys)
            client.leave()

    async def settle(self) -> None:
        # A change without an answer may still take effect after a later one.
        revoked = {*self.acknowledged[:-1], *self.refused}
        for machine in self.simulation.members():
            accepted = await self._accepted(machine)
            self.require(accepted or not self.acknowledged, "a user is not lost", machine.nid)
            self.require(not revoked & {*accepted}, "a revoked password fails", machine.nid)

    async def _accepted(self, machine: Machine) -> list[str]:
        """The passwords that a node takes. A rollout may restart it meanwhile."""
        while True:
            line = self.lines.dial(machine)
            await line.send("get", "clerk:count")  # it has caught up
            answers = {one: await line.send("auth", self.user, one) for one in self.passwords}
            line.leave()
            if all(str(answer).startswith(("OK", "WRONGPASS")) for answer in answers.values()):
                return [one for one, answer in answers.items() if answer == "OK"]
            await asyncio.sleep(0.05)
            while machine.is_told_to_stop or not machine.is_up:
                await asyncio.sleep(0.05)

    def judge(self) -> None:
        self.require("forbidden" not in self.data(), "a user's rules hold, also in scripts")
        self.require("clerk:ranks" not in self.data(), "a user's rules hold in handlers")
