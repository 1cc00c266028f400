"""Scripts that need more than the base of their budget, beside other scripts."""

from typing import Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._store.script_limits import BASE_STEPS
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
# These results change at level 8. They are stored, so that the simulator compares them between
# nodes and replays. The long fields do not stay, since snapshots travel in tiny pieces here.
SEARCH: Final = """
    local hash, ranks, count = KEYS[1], KEYS[2], tonumber(ARGV[1])
    local value = ('x'):rep(ARGV[2] / count + 1)
    for n = 1, count do
        redis.call('hset', hash, n, value)
        redis.call('zadd', ranks, n, 'm' .. n)
    end
    local cursor, pages, fields = '0', 0, {}
    repeat
        local page = redis.call('hscan', hash, cursor, 'count', 1)
        for at = 1, #page[2], 2 do fields[#fields + 1] = page[2][at] end
        cursor, pages = page[1], pages + 1
    until cursor == '0'
    local removed = redis.call('zremrangebylex', ranks, '[m2', '(m' .. count)
    local takes_hex = pcall(bit.tobit, '0x1') and 1 or 0
    redis.call('del', hash, ranks)
    redis.call('set', KEYS[3], struct.pack('BBBs', pages, removed, takes_hex, table.concat(fields)))
    return {#fields, pages, removed, takes_hex}
"""
# Each call replaces a name that is made of the time, and says whether that name is new.
STAMP: Final = """
    local name = table.concat(redis.call('time'), '.')
    return redis.call('getset', KEYS[1], name) ~= name
"""


class Backlogs(Kind):
    """A worker takes all jobs and puts them back, while an operator changes the base."""

    name = "scripts"

    def begin(self) -> None:
        self.jobs, self.filled = self.key("backlog"), self.key("backlog filled")
        self.spawn(self._work())
        self.spawn(self._stamp())
        self.spawn(self._regret())

    async def _regret(self) -> None:
        client = Client(self.lines)
        while await self.think(0.05):
            answer = await client.ask("regret", "x")
            self.require(answer is not None, "a handler that fails changes nothing")
            if self.random.random() < 0.2:
                answer = await client.ask("browse")
                self.require(answer is not None, "nobody sees the changes of a read")

    async def _stamp(self) -> None:
        """Send scripts and handlers together, so that they share an entry."""
        client = Client(self.lines)
        commands = [
            ("eval", STAMP, 1, self.key("script time")),
            ("note_time", self.key("handler time")),
        ]
        while await self.think(0.1):
            sent = [await client.send(*self.random.choice(commands)) for _ in range(4)]
            answers = [await answer for answer in sent]
            self.require(None not in answers, "each command has its own moment", answers)

    async def _work(self) -> None:
        client = Client(self.lines)
        while await self.think(0.2):
            base = self.random.randrange(100_000, 200_000)
            is_set = await client.ask("config", "set", BASE_STEPS, base) == "OK"
            await self._search(client)
            if not is_set:
                continue
            answer = await client.ask("eval", ROTATE, 2, self.jobs, self.filled, JOBS)
            self.require("was ended" not in str(answer), "a script finishes its backlog", answer)
            await client.ask("eval", ENDLESS, 2, self.jobs, self.key("rounds"))
            await client.ask("raft.repair", "clear")  # or `status` would stay degraded

    async def _search(self, client: Client) -> None:
        count = self.random.randint(4, 9)
        keys = map(self.key, ("long fields", "scored names", "search results"))
        answer = await client.ask("eval", SEARCH, 3, *keys, count, thresholds.whole_scan_chars_max)
        self.require("was ended" not in str(answer), "a search fits its budget", answer)
        if isinstance(answer, list):
            self.require(answer == [count, count, count - 2, 1], "searches find it all", answer)

    def judge(self) -> None:
        if self.filled in self.data():
            self.require(len(self.data().get(self.jobs, ())) == JOBS, "a script loses no job")
