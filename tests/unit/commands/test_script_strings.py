"""Strings that Lua's own hash cannot tell apart."""

import hashlib
import time

import pytest

from pyraft_fast._store.agreement import LEVEL
from tests.unit.commands.fake_node import at_level

# Strings come from replies, from codecs and from Lua itself, and are dropped and made again. The
# weak table and the addresses of its keys show when the collector ran, and what it freed.
CHURN = """
local kept, weak, seen, state = {}, setmetatable({}, {__mode = 'k'}), {}, tonumber(ARGV[2])
local function draw(count)
  state = state * 16807 % 2147483647
  return state % count
end
for round = 1, 6000 do
  local n, way = draw(900), draw(4)
  local job = way == 0 and (1000 + n) .. ARGV[1] or redis.call('lindex', 'jobs', n)
  if way == 1 then job = cjson.decode(cjson.encode(job)) end
  assert(job:sub(1, 4) == tostring(1000 + n) and (kept[n] or job) == job)
  kept[n] = draw(3) > 0 and job or nil
  weak[{}] = round
  if draw(2000) == 0 then kept = {} end
  if round % 100 == 0 then seen[#seen + 1] = select(2, next(weak)) end
end
return table.concat(seen, ' ')
"""


def churn(level: int, tail_chars: int, seed: int) -> str:
    node = at_level(level)
    tail = "x" * tail_chars
    node.run("rpush", "jobs", *(f"{1000 + number}{tail}" for number in range(900)))
    seen = node.run("eval", CHURN, "0", tail, str(seed))
    return hashlib.sha256(seen.encode()).hexdigest()[:12]


@pytest.mark.parametrize(
    ("level", "tail_chars", "released"),
    [(6, 400, "7b14c40d49c7"), (7, 400, "6050cfa95a53"), (7, 1500, "921ff6ffbdee")],
)
def test_the_index_leaves_no_trace_in_a_script(level: int, tail_chars: int, released: str) -> None:
    """The digests are those of release 0.7, which has no index."""
    assert churn(level, tail_chars, 1) == released


def test_similar_strings_do_not_take_quadratic_time() -> None:
    def cpu_seconds(jobs: list[str]) -> float:
        node = at_level(LEVEL)
        node.run("rpush", "jobs", *jobs)
        began = time.thread_time()
        assert node.run("eval", "return #redis.call('lrange', 'jobs', 0, -1)", "0") == len(jobs)
        return time.thread_time() - began

    numbers = range(10_000, 30_000)
    unlike = cpu_seconds([str(number) * 80 for number in numbers])
    alike = cpu_seconds([str(number).ljust(400) for number in numbers])
    assert alike < 10 * unlike  # without the index it is about 100 times as much
