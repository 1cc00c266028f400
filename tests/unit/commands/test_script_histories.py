"""A script's result depends on its text, its arguments and the data, and on nothing before it."""

import hashlib
import json
import os
import random
import subprocess
import sys

import pytest

from pyraft_fast._commands.lua import engine
from tests import ROOT
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import at_level, shown

pytestmark = pytest.mark.from_source

SEEDS = range(60)
NAMES = ["name", "street", "city", "zip", "country", "phone", "mail", "company", "title", "notes"]
START = """
local t, objects, out = cjson.decode(ARGV[1]), {{}, {}, function() end, cjson.null, redis}, {}
local function note(value) out[#out + 1] = tostring(value) end
"""
# Each # is a number, and each @ a key.
PLAIN = [
    "t[@] = #",
    "t[@], t[@], t[@] = nil",
    "for n = 1, # do t['k' .. n] = n end",
    "for n = 1, # do t['k' .. n] = nil end",
    "for n = 1, #, 2 do t[n] = n end t[#] = nil note(table.getn(t))",
    "for n = 1, # * 100 do local garbage = {n .. 'x'} end",
    "local garbage = ('x'):rep(# * 1000)",
    "for key, value in pairs(t) do note(key) note(value) end",
    "note(next(t))",
    "table.foreach(t, note)",
    "note(select(2, pcall(cjson.encode, t)))",
    "t = cmsgpack.unpack(cmsgpack.pack(t))",
    "coroutine.wrap(function() t[@] = nil t[@] = # end)()",
]
WITH_OBJECTS = [
    "for n = 1, # do t[{}] = n end",
    "for n, object in ipairs(objects) do t[object] = n end",
    "for n, object in ipairs(objects) do t[object] = nil end",
    "local meta = {} setmetatable(t, meta) meta.__mode = 'k'",
    "if # > 38 then error(objects[3]) end",
]


def generated(seed: int, steps: list[str]) -> list[str]:
    """An EVAL whose table grows, shrinks and is walked."""
    rng = random.Random(seed)
    body = ""
    for letter in "\n".join(rng.choices(steps, k=25)):
        filled = {"#": str(rng.randint(1, 40)), "@": repr(rng.choice(NAMES))}
        body += filled.get(letter, letter)
    document = json.dumps(dict.fromkeys(rng.sample(NAMES, 6), 1))
    return ["eval", f"{START}{body}\nreturn table.concat(out, ' ')", "0", document]


def results(level: int, steps: list[str], history: int) -> list[str]:
    """Run all scripts in a new interpreter, in an order and with others that `history` decides."""
    rng, node, found = random.Random(history), at_level(level), {}
    with pytest.MonkeyPatch.context() as patch:
        renew_engines(patch)
        patch.setattr(engine, "IMAGES_BYTES_MAX", rng.choice([0, 1 << 20, 1 << 23]))
        for seed in rng.sample(SEEDS, len(SEEDS)):
            node.ask(*generated(rng.choice([seed, rng.getrandbits(30)]), steps))
            found[seed] = shown(node.ask(*generated(seed, steps)))
    return [found[seed] for seed in SEEDS]


def digest(level: int, history: int) -> str:
    found = results(level, PLAIN + WITH_OBJECTS, history)
    assert sum(text.startswith("-ERR") for text in found) < len(SEEDS) / 4
    return hashlib.sha256(repr(found).encode()).hexdigest()[:16]


@pytest.mark.long
def test_these_scripts_differ_in_a_shared_interpreter() -> None:
    assert results(4, PLAIN, 1) != results(4, PLAIN, 2)


@pytest.mark.long
@pytest.mark.parametrize(
    ("level", "wanted"), [(5, "8b0541a4ba139828"), (7, "6fa9177308bd394e"), (8, "a13e911c0336fad8")]
)
def test_scripts_do_the_same_after_any_history_in_any_process(level: int, wanted: str) -> None:
    """If the digest changes, nodes of two releases would differ: that needs a new level."""
    program = f"from {__name__} import digest; print(digest({level}, 0))"
    environment = {**os.environ, "PYTHONHASHSEED": "7", "LUA_PATH": "?" * 500}
    other = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, env=environment)
    assert {other.decode().strip(), digest(level, 1), digest(level, 2)} == {wanted}


@pytest.mark.parametrize("level", [5, 7, 8])
def test_a_stopped_script_leaves_nothing_behind(level: int, monkeypatch) -> None:
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", 100_000)
    renew_engines(monkeypatch)
    node = at_level(level)
    assert "ended after" in str(node.ask("eval", "while true do end", "0"))
    assert node.run("eval", "return cjson.encode(_G['cmsg' .. 'pack'].unpack('a'))", "0") == "97"
