"""The Lua binding: converting values in both directions, and what happens at its limits."""

import gc
import threading
import weakref
from typing import Any

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._native._lua import NATIVE, LuaFunction, LuaState
from pyraft_fast.errors import CommandError, ReplyError
from pyraft_fast.protocol.replies import Map, Status

TOO_LONG = b"too long"
RUN = b"""
local host, native = ...
local call, set_protocol, bounded = native.call, native.set_protocol, native.bounded
local function run(text, ...)
  local given = { ... }
  local made = assert(loadstring(text))
  local found = { call = call, given = given, host = host, set_protocol = set_protocol }
  setfenv(made, setmetatable(found, { __index = _G }))
  local value, ok = bounded(function(raised) return raised end, made)
  return ok, value
end
return run
"""


class Journal:
    """Gives the same reply to every command."""

    def __init__(self, reply: Any = None) -> None:
        self.reply = reply
        self.asked: list[Any] = []

    def next(self, words: list[str] | None, protocol: int) -> Any:
        self.asked.append((words, protocol))
        if isinstance(self.reply, BaseException) and not isinstance(self.reply, ReplyError):
            raise self.reply
        return self.reply

    def number_word(self, number: float) -> str:
        return f"{number:.17g}"


def made(
    reply: Any = None, memory: int = 16 * MIB, steps: int = 10_000_000, **host: Any
) -> tuple[LuaFunction, Journal]:
    state = LuaState(memory, steps, TOO_LONG)
    state.open_libraries()
    state.begin(Journal(reply))
    named = {name.encode(): value for name, value in host.items()}
    (run,) = state.load(RUN, b"=run", named, NATIVE)
    return run, state.journal


def test_words_are_texts_and_numbers() -> None:
    run, journal = made()
    run("call('SET', 1, -2, 0.1, 1e16, 1e17, 2^63, 'a\\0\\255', '')")
    words = ["SET", "1", "-2", "0.10000000000000001", "10000000000000000", "1e+17"]
    assert journal.asked == [([*words, "9.2233720368547758e+18", "a\0\udcff", ""], 2)]
    for other in ("nil", "{}", "true", "print"):
        run(f"call('SET', {other})")
        assert journal.asked[-1] == (None, 2)


REPLIES = [
    ("text", "return reply", "text"),
    ("\xfc\udcff", "return reply .. #reply", "\xfc\udcff3"),
    (b"bytes", "return reply", "bytes"),
    (2**40, "return reply / 2", 2**39),
    (None, "return reply == false", 1),
    (Status("OK"), "return reply", Status("OK")),
    (Status("OK"), "return reply.ok", "OK"),
    ([b"a", [1, None, b"b"]], "return reply", ["a", [1, None, "b"]]),
    ([], "return #reply", 0),
    (ReplyError("WRONG kind"), "return reply.err", "WRONG kind"),
]


@pytest.mark.parametrize(("reply", "text", "wanted"), REPLIES)
def test_replies_are_converted_to_lua_values(reply: Any, text: str, wanted: Any) -> None:
    run, _ = made(reply)
    ok, value = run(f"local reply = call('GET') {text}")
    assert ok, value
    assert value == wanted
    assert type(value) is type(wanted)


def test_resp3_replies_are_converted_to_lua_values() -> None:
    run, _ = made([{b"a": 1.5, None: 2}, {b"x", b"y"}, None, True])
    ok, value = run("set_protocol(3) return call('GET')")
    assert ok
    assert value[0] == Map({"a": 1.5})
    assert len(value) == 2, "a nil ends an array"
    assert run("return call('GET')[2].set.x") == (True, 1)


@pytest.mark.parametrize("depth", [99, 100, 101])
def test_answers_may_be_nested_so_far(depth: int) -> None:
    run, _ = made()
    _, value = run(f"local t = {{}} for n = 2, {depth} do t = {{t}} end return t")
    for _ in range(min(depth, 100) - 1):
        (value,) = value
    assert value == [] if depth <= 100 else isinstance(value[0], CommandError)


def test_a_python_exception_ends_the_script_and_reaches_the_caller() -> None:
    run, journal = made(KeyError("mine"))
    with pytest.raises(KeyError, match="mine"):
        run("pcall(call, 'GET') return 1")
    journal.reply = b"x"
    assert run("return call('GET')") == (True, "x")


def test_functions_of_python_get_plain_values() -> None:
    given: list[Any] = []

    def note(*values: Any) -> tuple[Any, ...]:
        given.extend(values)
        return True, b"x", 1.5, None

    run, _ = made(note=note)
    text = "local ok, text, half = host.note(1, 1.5, 'a', nil, false, {}, 2^70)"
    assert run(f"{text} return {{text, half * 2}}") == (True, ["x", 3])
    assert given == [1, 1.5, b"a", None, False, None, 2.0**70]
    assert type(given[0]) is int


def test_steps_are_counted_exactly() -> None:
    run, _ = made(steps=3_000_000)
    loop = "local n = 0 while n < {} do n = n + 1 end return n"
    assert run(loop.format(900_000)) == (True, 900_000)
    assert run(loop.format(10**9)) == (False, TOO_LONG.decode())
    assert run(loop.format(900_000)) == (True, 900_000)


def test_memory_is_refused_to_scripts_and_comes_back() -> None:
    run, journal = made(b"x" * MIB, memory=3 * MIB)
    fill = "local t = {} for n = 1, 20 do t[n] = call('GET') .. n end return #t"
    for _ in range(20):
        assert run(fill) == (False, "not enough memory")
    journal.reply = b"x"
    assert run(fill) == (True, 20)


def test_a_reply_past_the_memory_limit_fails_the_next_allocation() -> None:
    run, _ = made([b"x" * MIB] * 4, memory=3 * MIB)
    assert run("local t = call('GET') return t[1] .. t[2]") == (False, "not enough memory")


def test_other_threads_run_while_a_script_does() -> None:
    seen = threading.Event()
    thread = threading.Thread(target=seen.set)
    host: dict[str, Any] = {"start": thread.start, "seen": seen.is_set}
    run, _ = made(steps=400_000_000, **host)
    assert run("host.start() while true do if host.seen() then return 1 end end") == (True, 1)


def test_a_state_goes_with_its_functions() -> None:
    run, journal = made()
    found = weakref.ref(journal)
    gc.disable()
    try:
        del run, journal
        assert found() is None
    finally:
        gc.enable()
