"""In scripts, `string.find` and its relatives match as in Lua 5.1, and always terminate."""

import random

import pytest
from lupa.lua51 import LuaRuntime

from pyraft_fast._commands.lua import engine
from pyraft_fast.errors import ReplyError
from tests.support.samples import sample
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import FakeNode

SCRIPT = """
local function shown(...)
  local out = {}
  for at = 1, select("#", ...) do
    local value = select(at, ...)
    out[at] = type(value) == "function" and "function" or tostring(value)
  end
  return table.concat(out, ";")
end
local function all(text, pattern)
  local out = {}
  for one, other in string.gmatch(text, pattern) do out[#out + 1] = shown(one, other) end
  return table.concat(out, "|")
end
local by = { a = "A", ab = 7, b = false, [1] = "one", [2] = true }
local function double(...) if select("#", ...) < 3 then return (...) .. (...) end end
local found = {}
for at = 1, #ARGV, 3 do
  local text, pattern, number = ARGV[at], ARGV[at + 1], tonumber(ARGV[at + 2])
  found[#found + 1] = table.concat({
    shown(pcall(string.find, text, pattern, number)),
    shown(pcall(string.find, text, pattern, number, number > 1)),
    shown(pcall(string.match, text, pattern, number)),
    shown(pcall(all, text, pattern)),
    shown(pcall(string.gsub, text, pattern, "<%1%0%%%x>", number > 3 and number or nil)),
    shown(pcall(string.gsub, text, pattern, by)),
    shown(pcall(string.gsub, text, pattern, double)),
    shown(pcall(string.gsub, text, pattern, number)),
    shown(pcall(string.gsub, text, pattern, "%2")),
  }, "\\n")
end
return found
"""
PARTS = r"""
a b ab . %a %A %d %s %w %% [ab] [^ab] [a-c] [%d-] []a] [^]a] ( ) () (a) (.) (a*) (.-) * + - ? ^ $
%1 %2 %0 %b() %bab %f[a] %f[%w] %f %b [ [a % ] ab* a-b %z %x
"""
LETTERS = "aabbc(1) -]\0\xff%"


def dealt(rng: random.Random) -> list[str]:
    text = "".join(rng.choices(LETTERS, k=rng.randrange(12)))
    pattern = "".join(rng.choices(PARTS.split(), k=rng.choice((1, 2, 3, 4, 6))))
    return [text, pattern, str(rng.choice((1, 1, 2, 3, 5, 20, 0, -1, -3, -20)))]


@pytest.mark.parametrize("seed", sample(2, range(5)))
def test_patterns_find_what_they_find_in_lua(node: FakeNode, seed: int) -> None:
    """The oracle is Lua's own string library, which runs the same script outside a node."""
    rng = random.Random(seed)
    words = [word for _ in range(2000) for word in dealt(rng)]
    lua = LuaRuntime(encoding="latin-1")
    theirs = lua.execute(SCRIPT.replace("ARGV", "(...)"), lua.table_from(words))
    ours = node.run(
        "eval",
        SCRIPT,
        "0",
        *(one.encode("latin-1").decode("utf-8", "surrogateescape") for one in words),
    )
    for at, (mine, other) in enumerate(zip(ours, theirs.values(), strict=True)):
        plain = mine.encode("utf-8", "surrogateescape").decode("latin-1")
        assert plain == other.replace('[string "<python>"]', "user_script"), words[
            3 * at : 3 * at + 3
        ]


@pytest.mark.from_source
@pytest.mark.parametrize(
    "search",
    [
        "find(('a'):rep(40), ('a?'):rep(40) .. 'b')",
        "match(('a'):rep(100000), '.-.-b')",
        "gsub(('a'):rep(100000), 'a*b', '')",
        "gmatch(('a'):rep(100000), '.-b')()",
        "find(('('):rep(100000), '%b()')",
        "find(('a'):rep(100000), ('[' .. ('b'):rep(100000)) .. ']')",
    ],
)
def test_a_search_that_would_not_end_is_ended(
    node: FakeNode, search: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing else could stop it: it is in the log, so every restart would run it again."""
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", 1_000_000)
    renew_engines(monkeypatch)
    with pytest.raises(ReplyError, match="ended after 1000000 steps"):
        node.run("eval", f"return {{pcall(function() return string.{search} end)}}", "0")


def test_long_texts_are_searched_quickly(node: FakeNode) -> None:
    script = """
        local text = ('key = value, '):rep(100000)
        local _, count = text:gsub('(%w+)%s*=%s*(%w+)', '%2=%1')
        return {count, #text:match('^(.-)$'), text:find('nothing', 1, true) or 0}
    """
    assert node.run("eval", script, "0") == [100_000, 1_300_000, 0]
