"""Scripts that need more than the base of their budget, beside endless ones."""

from __future__ import annotations

from typing import Final

from pyraft_fast._commands.state.script_limits import BASE_STEPS
from tests.sim.kinds import Client, Kind

JOBS: Final = 300
# Each job takes 700 steps, so all of them take more than any base that is drawn here.
ROTATE: Final = """
    if redis.call('setnx', KEYS[2], 1) == 1 then
        local jobs = {}
        for job = 1, ARGV[1] do jobs[job] = job end
        return redis.call('rpush', KEYS[1], unpack(jobs))
    end
    local jobs = redis.call('lpop', KEYS[1], ARGV[1])
    for _ = 1, 700 * #jobs do end
    return redis.call('rpush', KEYS[1], unpack(jobs))
"""
# The count shows where the script was stopped, and the simulator compares it between nodes.
ENDLESS: Final = """
    redis.call('llen', KEYS[1])
    while true do redis.call('incr', KEYS[2]) for _ = 1, 20000 do end end
"""


class Backlogs(Kind):
    """A worker takes all jobs and puts them back, while an operator changes the base."""

    name = "scripts"

    def begin(self) -> None:
        self.jobs, self.filled = self.key("backlog"), self.key("backlog filled")
        self.spawn(self._work())

    async def _work(self) -> None:
        client = Client(self.lines)
        while await self.think(0.2):
            base = self.random.randrange(100_000, 200_000)
            if await client.ask("config", "set", BASE_STEPS, base) != "OK":
                continue  # for example, below level 8
            answer = await client.ask("eval", ROTATE, 2, self.jobs, self.filled, JOBS)
            self.require("was ended" not in str(answer), "a script finishes its backlog", answer)
            await client.ask("eval", ENDLESS, 2, self.jobs, self.key("rounds"))
            await client.ask("raft.repair", "clear")  # or `status` would stay degraded

    def judge(self) -> None:
        if self.filled in self.data():
            self.require(len(self.data().get(self.jobs, ())) == JOBS, "a script loses no job")
