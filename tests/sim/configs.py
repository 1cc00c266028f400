"""A watcher of a `Config`, while an operator erases the names that were removed.

Each name is set only once. So a watcher that misses a removal keeps that name for good.
"""

from typing import Any, Final

from pyraft_fast.errors import ReplyError
from pyraft_fast.ready import Config
from tests.sim.kinds import Client, Kind

NAMES_MAX: Final = 4  # that are set at a time


def _news_in(answer: list[Any]) -> tuple[int, dict[str, str | None]]:
    _, version, _, flat = answer
    return version, dict(zip(flat[::2], flat[1::2], strict=True))


class ConfigWatchers(Kind):
    """One writer, one operator and one watcher."""

    name = "config"
    machine = Config

    def begin(self) -> None:
        self.version = 0
        self.values: dict[str, str | None] = {}  # as the watcher has them
        for client in (self._write, self._forget, self._watch):
            self.spawn(client(Client(self.lines)))

    async def _write(self, client: Client) -> None:
        names: list[str] = []
        while await self.think(0.02):
            names.append(self.next_name())
            await client.ask("config.set", names[-1], "on")
            if len(names) > NAMES_MAX:
                await client.ask("config.remove", names.pop(self.random.randrange(len(names))))

    async def _forget(self, client: Client) -> None:
        while await self.think(0.1):
            await client.ask("config.forget_removed")

    async def _watch(self, client: Client) -> None:
        while await self.think(0.05):
            self._hear(await client.ask("config.newer", self.version))

    def _hear(self, answer: object) -> bool:
        """Apply an answer of `newer`. Returns whether the watcher is up to date."""
        if isinstance(answer, ReplyError) and answer.code == "FORGOTTEN":
            self.simulation.count("a watcher starts over")
            self.version, self.values = 0, {}
        if not isinstance(answer, list):
            return False
        version, values = _news_in(answer)
        if version < self.version:  # a stale node has sent all its values
            self.values = {}
        self.version = version
        self.values |= values
        return True

    async def settle(self) -> None:
        client = Client(self.lines)
        while not self._hear(await client.read("config.newer", self.version)):
            pass
        _, self.stored = _news_in(await client.read("config.newer", 0))

    def judge(self) -> None:
        heard, stored = (
            {name for name, value in values.items() if value is not None}
            for values in (self.values, self.stored)
        )
        self.require(heard == stored, "a watcher of a Config misses no change", heard ^ stored)
