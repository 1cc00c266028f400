"""Runs scripts with the same outcome on every node, even when a limit stops them.

Each run starts from an image of the interpreter's heap, taken after the script was compiled. So it
depends on nothing that ran before, not even in its use of memory (`ext/lua/_lua_heap.pxi`).

Up to level 4, scripts share an interpreter, which is fuller on one node than on another. A script
that runs out of memory there starts over in a new one with four times the room, and the replies it
has already received are replayed. Only this second run can fail for lack of memory.
"""

from __future__ import annotations

import hashlib
import logging
import math
import re
import threading
from decimal import Context, Decimal
from functools import cache, partial
from importlib import resources
from typing import Any, Final

from pyraft_fast._commands.lua import libraries
from pyraft_fast._commands.lua.values import packed, unpacked
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.words import raw
from pyraft_fast._commands.words import text as word_of
from pyraft_fast._limits import (
    MIB,
    SCRIPT_MEMORY_BYTES_MAX,
    SCRIPT_STEPS_MAX,
    SCRIPT_TEXT_BYTES_MAX,
)
from pyraft_fast._native._lua import LuaState
from pyraft_fast.errors import CommandError, RaftException, ReplyError

LOG_LINES_MAX: Final = 10  # for each run of a script
LOG_CHARS_MAX: Final = 1000
LOG_LEVELS: Final = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)
SHARED_BYTES_MAX: Final = SCRIPT_MEMORY_BYTES_MAX // 4
COMPILED_MAX: Final = 1024  # scripts that a shared interpreter keeps
IMAGES_BYTES_MAX: Final = 8 * MIB  # of recent scripts; others are compiled again
OUT_OF_MEMORY: Final = "not enough memory"  # Lua's own message
BAD_WORDS: Final = "Lua redis lib command arguments must be strings or integers"
NO_WORDS: Final = "Please specify at least one argument for this redis lib call"
DIGITS: Final = Context(17, Emin=-999, Emax=999)  # a program may have changed the default context
ERROR_STEPS: Final = 200  # for a command that fails
FLAGS: Final = frozenset(
    {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}
)
# Read at the start, because a write must not need a file: by the time of the first script, the
# process may be out of descriptors, or a deployment may have removed the installation.
SOURCES: Final = {
    name: resources.files("pyraft_fast._commands.lua").joinpath(f"{name}.lua").read_bytes()
    for name in ("json", "level3", "level4", "msgpack", "sandbox")
}
# A heap is copied for each run, so it has cjson and cmsgpack only if the script could reach them.
NEEDS_CODECS: Final = re.compile(r"cjson|cmsgpack|\b(?:_G|load|loadstring)\b")
NO_CODEC: Final = b"return {}, {}"
COMPILER: Final = b"return function(...) return true, string.dump(assert(loadstring(...))) end"


class NoRoom(Exception):
    """The script took more memory than the interpreter may have."""


def _may_call(running: libraries.Random, *words: object) -> object:
    """`redis.acl_check_cmd`. Raises ValueError."""
    if not words:
        raise ValueError(NO_WORDS)
    if any(word is None or isinstance(word, bool) for word in words):
        raise ValueError(BAD_WORDS)
    texts = [word_of(word) if isinstance(word, bytes) else str(word) for word in words]
    return running.journal.may_call(texts)


def _log(running: libraries.Random, level: Any, text: bytes) -> None:
    """`redis.log`. Every node writes the line, and writes it again when it replays its log."""
    journal = running.journal
    journal.lines_logged += 1
    if journal.lines_logged <= LOG_LINES_MAX:
        shown = text[:LOG_CHARS_MAX].decode(errors="replace")
        logging.getLogger("pyraft_fast.scripts").log(LOG_LEVELS[int(level)], "script: %r", shown)


@cache
def _bytecode(name: str) -> bytes:
    """One of our sources, compiled elsewhere so that the parser's garbage is in no image."""
    (dump,) = LuaState(SHARED_BYTES_MAX, 0, b"").load(COMPILER, b"=compiler", {})
    return raw(dump(SOURCES[name], "=" + name)[1])


def _json_patterns(level: int) -> list[bytes]:
    """Lua patterns for the end of plain text, the start of a number, and a number in errors."""
    if level < rules.NEWER_SCRIPTS:
        return [b'["\\%z\x01-\x1f]', b"[%d%-]", b"[%d%-]"]
    start = b"[%d%-%+iInN]"  # Redis accepts +1, inf and NaN, and control characters in strings
    return [b'["\\%z]', start, b"[%d%-%+]" if level >= rules.ISOLATED_SCRIPTS else start]


def _host(running: libraries.Random, level: int, too_long: bytes) -> dict[bytes, object]:
    """The sandbox's host functions and constants. Their order shapes the heap, so use no set."""
    version = (7, 4, 0) if level >= rules.NEWER_SCRIPTS else (7, 0, 0)
    is_isolated = level >= rules.ISOLATED_SCRIPTS
    parts = {name: _bytecode(name) if is_isolated else SOURCES[name] for name in SOURCES}
    return {
        b"sha1hex": lambda data: hashlib.sha1(data, usedforsecurity=False).hexdigest().encode(),
        b"random": libraries.answering(running.random),
        b"random_seed": libraries.answering(running.seed),
        b"bit": {
            name.encode(): libraries.answering(helper) for name, helper in libraries.BIT.items()
        },
        b"struct": {name.encode(): helper for name, helper in libraries.STRUCT.items()},
        b"double_bytes": libraries.double_bytes,
        b"double_of": libraries.double_of,
        b"may_call": libraries.answering(partial(_may_call, running)),
        b"log": partial(_log, running),
        b"is_isolated": is_isolated,
        b"level3": parts["level3"] if level >= rules.METERED_SCRIPTS else None,
        b"level4": parts["level4"] if level >= rules.NEWER_SCRIPTS else None,
        b"json": parts["json"],
        b"json_patterns": _json_patterns(level),
        b"msgpack": parts["msgpack"],
        b"text_bytes_max": SCRIPT_TEXT_BYTES_MAX,
        b"out_of_memory": OUT_OF_MEMORY.encode(),
        b"too_long": too_long,
        b"version": ".".join(map(str, version)).encode(),
        b"flags": {flag.encode(): True for flag in sorted(FLAGS)},
        b"version_number": version[0] << 16 | version[1] << 8 | version[2],
    }


class Interpreter:
    """One Lua state with the sandbox in it."""

    def __init__(self, memory_bytes_max: int, level: int = 0) -> None:
        self.level = level
        self._is_isolated = level >= rules.ISOLATED_SCRIPTS
        self._too_long = f"ERR the script was ended after {SCRIPT_STEPS_MAX} steps"
        too_long, is_metered = self._too_long.encode(), level >= rules.METERED_SCRIPTS
        self._state = LuaState(
            memory_bytes_max, SCRIPT_STEPS_MAX, too_long, is_metered, self._is_isolated
        )
        # Lua's callbacks must not refer to `self`: the cycle would keep the state's memory alive.
        self._random = libraries.Random()
        self._images: dict[str, bytes] = {}  # of compiled scripts; empty ones if they share a heap
        self._images_bytes = 0
        host = _host(self._random, level, too_long)
        self._sandboxes: list[bytes] = []  # images without and with the codecs
        if self._is_isolated:
            blank, lean = self._state.save(), {**host, b"json": NO_CODEC, b"msgpack": NO_CODEC}
            for heap in (lean, host):
                self._state.restore(blank)  # so both put their functions in the same places
                functions = self._state.load(_bytecode("sandbox"), b"=sandbox", heap)
                self._sandboxes.append(self._state.save())
        else:
            functions = self._state.load(SOURCES["sandbox"], b"=sandbox", host)
        self._compile, self._run, self._run_library = functions

    @property
    def is_full(self) -> bool:
        """Whether it has compiled so many scripts that it should be replaced."""
        return not self._is_isolated and len(self._images) >= COMPILED_MAX

    def check(self, sha: str, text: str, is_library: bool = False) -> bytes:
        """Compile a script and return its image. Raises CommandError if it is invalid."""
        image = self._images.get(sha)
        if image is not None:
            return image
        name, what = b"@user_script", "script (new function)"
        if is_library:
            name, what = b"@user_function", "function"
        if text[:1] == "\x1b":
            raise CommandError(f"Error compiling {what}: bytecode is not accepted")
        if self._is_isolated:
            self._state.restore(self._sandboxes[1 if NEEDS_CODECS.search(text) else 0])
        ok, trouble = self._compile(sha, text, name)
        if not ok:
            if trouble == OUT_OF_MEMORY:
                raise NoRoom
            raise CommandError(f"Error compiling {what}: {trouble}")
        image = self._state.save() if self._is_isolated else b""
        self._images_bytes += len(image)
        while self._images and self._images_bytes > IMAGES_BYTES_MAX:
            self._images_bytes -= len(self._images.pop(next(iter(self._images))))
        self._images[sha] = image
        return image

    def run(
        self,
        sha: str,
        text: str,
        keys: list[str],
        arguments: list[str],
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """Run a script and return its result. Raises NoRoom, ReplyError or CommandError."""
        image = self.check(sha, text, function is not None)
        if image:
            self._state.restore(image)
        self._state.begin(journal)
        self._random.journal = journal
        try:
            if function is None:
                ok, reply = self._run(sha, keys, arguments)
            else:
                ok, reply = self._run_library(sha, function or None, keys, arguments)
        finally:
            if image:
                self._state.clear()
        if ok:
            return reply
        if reply == OUT_OF_MEMORY:
            raise NoRoom
        journal.is_runaway = reply == self._too_long
        raise ReplyError(reply)


class ReplyJournal:
    """Records the replies that a script receives, to replay them if it has to start over."""

    def __init__(self, level: int) -> None:
        self.level = level
        self.is_metered = level >= rules.METERED_SCRIPTS
        self.lines_logged = 0
        self.is_runaway = False  # the script was stopped at the step limit
        self.steps = 0  # the cost of the last command, which `call` adds to; see `costs`
        self._seed = -1
        self._had: list[tuple[Any, int]] = []
        self._again: list[tuple[Any, int]] = []  # still to be replayed, newest first

    def call(self, words: list[str]) -> object:
        """Run a command and return its handler's result. Raises RaftException."""
        raise NotImplementedError

    def may_call(self, words: list[str]) -> bool:
        """Whether the script's user may run a command. Raises ValueError for an unknown one."""
        raise NotImplementedError

    def draw(self) -> int:
        """48 random bits."""
        raise NotImplementedError

    def number_word(self, number: float) -> str:
        """The argument that a command gets for a Lua number, other than a small integer."""
        if self.level < rules.SHORT_NUMBERS or not math.isfinite(number):
            return f"{number:.17g}"
        if number.is_integer() and abs(number) <= 2**62:
            return str(int(number))
        # Redis' choice of notation: 0.00001 and 123456789012345670000, but 1.5e-6 and 1e+19.
        short = Decimal(repr(number)).normalize(DIGITS)
        power = short.adjusted()
        zeros = power + 1 - len(short.as_tuple().digits)
        return format(short, "f" if -7 < zeros < 8 or abs(power) < 4 else "e")

    def begin_anew(self) -> None:
        """Replay the recorded replies before running any further command."""
        self._again = self._had[::-1]

    def end(self) -> None:
        """Release the replies. The interpreter holds on to the journal until the next script."""
        self._had, self._again = [], []

    def seed(self) -> int:
        """Return 48 random bits, the same on every call."""
        if self._seed < 0:
            self._seed = self.draw()
        return self._seed

    def next(self, words: list[str] | None, protocol: int) -> object:
        """Return the reply to the script's next command, as a client would parse it."""
        if self._again:
            reply, self.steps = self._again.pop()
            return unpacked(reply)
        self.steps = 0
        try:
            if words is None:
                raise CommandError(BAD_WORDS)
            if not words:
                raise CommandError(NO_WORDS)
            reply = packed(self.call(words), protocol)
        except RaftException as error:
            reply = ReplyError(error.wire())
            self.steps += ERROR_STEPS
        if self.level < rules.ISOLATED_SCRIPTS:
            self._had.append((reply, self.steps))
        return unpacked(reply)


def _too_large() -> CommandError:
    most = SCRIPT_MEMORY_BYTES_MAX // MIB
    return CommandError(f"the script was ended: it takes more than {most} MiB")


class LuaEngine:
    """Keeps one interpreter per thread, since a process may hold several nodes."""

    def __init__(self) -> None:
        self._own: Any = threading.local()

    def _interpreter(self, level: int) -> Interpreter:
        shared: Interpreter | None = getattr(self._own, "shared", None)
        if shared is None or shared.is_full or shared.level != level:
            most = SCRIPT_MEMORY_BYTES_MAX if level >= rules.ISOLATED_SCRIPTS else SHARED_BYTES_MAX
            shared = self._own.shared = Interpreter(most, level)
        return shared

    def _give_up(self, level: int) -> None:
        """Drop an interpreter that is out of memory. Raises CommandError if no other has more."""
        self._own.shared = None
        if level >= rules.ISOLATED_SCRIPTS:
            raise _too_large() from None

    def check(self, sha: str, text: str, level: int) -> None:
        """Raise CommandError if a script does not compile."""
        try:
            self._interpreter(level).check(sha, text)
            return
        except NoRoom:
            self._give_up(level)
        try:
            Interpreter(SCRIPT_MEMORY_BYTES_MAX).check(sha, text)
        except NoRoom:
            raise _too_large() from None

    def run(
        self,
        sha: str,
        text: str,
        keys: list[str],
        arguments: list[str],
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """Run a script and return its result. Raises ReplyError or CommandError.

        If `function` is given, `text` is a library and that function is called. An empty name lists
        the library's functions.
        """
        try:
            return self._interpreter(journal.level).run(
                sha, text, keys, arguments, journal, function
            )
        except NoRoom:
            self._give_up(journal.level)
        journal.begin_anew()
        try:
            own = Interpreter(SCRIPT_MEMORY_BYTES_MAX, journal.level)
            return own.run(sha, text, keys, arguments, journal, function)
        except NoRoom:
            raise _too_large() from None
