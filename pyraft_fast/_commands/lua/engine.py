"""Runs scripts with the same outcome on every node, even when a limit stops them.

Each run starts from an image of the interpreter's heap, taken after the script was compiled. So it
depends on nothing that ran before, not even in its use of memory. See sandbox.lua.
"""

import hashlib
import logging
import math
import sys
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from pyraft_fast._base.limits import (
    ARGC_MAX,
    MIB,
    REPLY_BYTES_MAX,
    SCRIPT_MEMORY_BYTES_MAX,
    SCRIPT_STEPS_MAX,
    SCRIPT_TEXT_BYTES_MAX,
)
from pyraft_fast._base.refusals import CompileError
from pyraft_fast._commands.lua.values import as_parsed
from pyraft_fast._native._lua import NATIVE, LuaState, shortest_text, standard_library
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.compiled import mypyc_attr
from pyraft_fast._store import rules
from pyraft_fast._store.words import Words, raw
from pyraft_fast._store.words import text as word_of
from pyraft_fast.errors import CommandError, RaftException, ReplyError

LOG_LINES_MAX: Final = 10  # for each run of a script
LOG_CHARS_MAX: Final = 1000
LOG_LEVELS: Final = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)
IMAGES_BYTES_MAX: Final = 8 * MIB  # of recent scripts; others are compiled again
OUT_OF_MEMORY: Final = "not enough memory"  # Lua's own message
BAD_WORDS: Final = "Lua redis lib command arguments must be strings or integers"
NO_WORDS: Final = "Please specify at least one argument for this redis lib call"
ERROR_STEPS: Final = 200  # for a command that fails
FLAGS: Final = frozenset(
    {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}
)


def read_sources(package: str, *names: str) -> dict[str, bytes]:
    """Read Lua files, which has to be done at the start.

    A write must not need a file: by the time of the first script, the process may be out of
    descriptors, or a deployment may have removed the installation.
    """
    folder = Path(sys.modules[package].__path__[0])  # importlib.resources is slow to import
    return {name: folder.joinpath(f"{name}.lua").read_bytes() for name in names}


SOURCES: Final = read_sources("pyraft_fast._commands.lua", "globals", "json", "library", "sandbox")
COMPILER: Final = b"return function(...) return true, string.dump(assert(loadstring(...))) end"


class NoRoom(Exception):
    """The script took more memory than the interpreter may have."""


class RunningScript:
    """Leads Lua's callbacks to the journal of the current run."""

    def __init__(self) -> None:
        self.journal: Any = None


def _may_call(running: RunningScript, *words: object) -> tuple[bool, object]:
    """`redis.acl_check_cmd`. Returns True and its result, or False and an error message."""
    try:
        if not words:
            raise ValueError(NO_WORDS)
        if any(word is None or isinstance(word, bool) for word in words):
            raise ValueError(BAD_WORDS)
        texts = [word_of(word) if isinstance(word, bytes) else str(word) for word in words]
        return True, running.journal.may_call(texts)
    except (TypeError, ValueError, OverflowError, IndexError) as error:
        return False, str(error).encode()


def _log(running: RunningScript, level: Any, text: bytes) -> None:
    """`redis.log`. Every node writes the line, and writes it again when it replays its log."""
    journal = running.journal
    journal.lines_logged += 1
    if journal.lines_logged <= LOG_LINES_MAX:
        shown = text[:LOG_CHARS_MAX].decode(errors="replace")
        get_logger("pyraft_fast.scripts").log(LOG_LEVELS[int(level)], "script: %r", shown)


@cache
def bytecode(name: str, source: bytes) -> bytes:
    """Compile one of our sources elsewhere, so that the parser's garbage is in no heap."""
    state = LuaState(SCRIPT_MEMORY_BYTES_MAX, 0, b"")
    state.open_libraries()
    (dump,) = state.load(COMPILER, b"=compiler")
    return raw(dump(source, "=" + name)[1])


def host_of(running: RunningScript) -> dict[bytes, object]:
    """The sandbox's host functions and constants. Their order shapes the heap, so use no set."""
    return {
        b"sha1hex": lambda data: hashlib.sha1(data, usedforsecurity=False).hexdigest().encode(),
        b"seed": lambda: running.journal.seed(),
        b"may_call": partial(_may_call, running),
        b"log": partial(_log, running),
        b"text_bytes_max": SCRIPT_TEXT_BYTES_MAX,
        b"flags": {flag.encode(): True for flag in sorted(FLAGS)},
    }


@mypyc_attr(allow_interpreted_subclasses=True)
class Interpreter:
    """One Lua state with the sandbox in it, and the images of recent scripts."""

    def __init__(self, memory_bytes_max: int) -> None:
        self._too_long = f"ERR the script was ended after {SCRIPT_STEPS_MAX} steps"
        # Lua's callbacks must not refer to `self`: the cycle would keep the state's memory alive.
        self._running = RunningScript()
        self._images: dict[str, bytes] = {}
        self._images_bytes = 0
        self._open(memory_bytes_max, SCRIPT_STEPS_MAX, self._too_long.encode())

    def _open(self, bytes_max: int, steps_max: int, too_long: bytes) -> None:
        """Create the state and load the sandbox."""
        self._state: Any = LuaState(bytes_max, steps_max, too_long, True, True)
        parts = self._parts()
        functions: Any = self._state.load(parts[b"sandbox"], b"=sandbox", parts.get)
        self._compile, self._open_script, self._open_library = functions
        self._sandbox: bytes = self._state.save()

    def _parts(self) -> dict[bytes, Any]:
        """The host and the compiled Lua files, which the sandbox fetches by name."""
        host = host_of(self._running)
        host[b"lua"] = standard_library()
        host[b"native"] = NATIVE
        parts: dict[bytes, Any] = {b"host": host}
        for name, source in SOURCES.items():
            parts[name.encode()] = bytecode(name, source)
        return parts

    def check(self, sha: str, text: str, is_library: bool = False) -> bytes:
        """Compile a script and return its image. Raises NoRoom, ReplyError or CommandError."""
        image = self._images.get(sha)
        if image is not None:
            return image

        if text.startswith("#!"):
            _, newline, rest = text.partition("\n")
            text = newline + rest  # the lines keep their numbers
        image = self._make_image(sha, text, is_library)

        self._images_bytes += len(image)
        while self._images and self._images_bytes > IMAGES_BYTES_MAX:
            self._images_bytes -= len(self._images.pop(next(iter(self._images))))
        self._images[sha] = image
        return image

    def _make_image(self, sha: str, text: str, is_library: bool) -> bytes:
        self._state.restore(self._sandbox)
        try:
            self._parse(sha, text, is_library)
            open_chunk = self._open_library if is_library else self._open_script
            ok, trouble = open_chunk()
            if not ok:
                raise self._failure(trouble)
            return bytes(self._state.save_reachable())
        finally:
            self._state.clear()

    def _parse(self, sha: str, text: str, is_library: bool) -> None:
        name, what = b"@user_script", "script (new function)"
        if is_library:
            name, what = b"@user_function", "function"
        if text[:1] == "\x1b":
            raise CompileError(f"Error compiling {what}: bytecode is not accepted")
        ok, trouble = self._compile(sha, text, name)
        if trouble == OUT_OF_MEMORY:
            raise NoRoom
        if not ok:
            raise CompileError(f"Error compiling {what}: {trouble}")

    def run(
        self,
        sha: str,
        text: str,
        words: Words,
        key_count: int,
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """Run a script and return its result. Raises NoRoom, ReplyError or CommandError."""
        self._running.journal = journal
        image = self.check(sha, text, function is not None)
        journal.state = self._state
        try:
            result: tuple[bool, object] = self._state.run(
                image, journal, words, key_count, function, journal.steps_max
            )
            ok, reply = result
            if not ok:
                raise self._failure(reply)
            return reply
        finally:
            journal.state = None
            # The journal may hold millions of names.
            self._running.journal = None

    def _failure(self, message: Any) -> Exception:
        """The exception for an error that has ended the running script."""
        if message == OUT_OF_MEMORY:
            return NoRoom()
        if self._running.journal is not None:
            self._running.journal.is_runaway = message == self._too_long
        return ReplyError(message)


@mypyc_attr(allow_interpreted_subclasses=True)
class ReplyJournal:
    """Supplies a running script with its commands' replies and with random numbers."""

    def __init__(self, level: int) -> None:
        self._reset_journal(level)

    def _reset_journal(self, level: int) -> None:
        self.level = level
        self.lines_logged = 0
        self.is_runaway = False  # the script was stopped at the step limit
        self.is_too_large = False  # it was stopped at the memory limit
        self.steps_max: int = SCRIPT_STEPS_MAX
        self.memory_bytes_max: int = SCRIPT_MEMORY_BYTES_MAX
        self.state: Any = None  # the `LuaState`, while the script runs
        self.steps = 0  # the cost of the last command, which `call` adds to; see `costs`
        self._seed = -1
        # The bytes of a reply are limited, and the script pays for each element.
        self._items_max = REPLY_BYTES_MAX if level >= rules.LONG_SCRIPT_REPLIES else ARGC_MAX

    def call(self, words: list[str]) -> object:
        """Run a command and return its handler's result. Raises RaftException."""
        raise NotImplementedError

    def filter_values(self, words: list[Any]) -> None:
        """Decode the raw words that `call` cannot take, in place."""
        words[:] = decode_raw(words)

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
        return shortest_text(number)

    def seed(self) -> int:
        """Return 48 random bits, the same on every call."""
        if self._seed < 0:
            self._seed = self.draw()
        return self._seed

    def _parsed(self, reply: object, protocol: int) -> object:
        return as_parsed(reply, protocol, self._items_max)

    def next(self, words: list[str] | None, protocol: int) -> object:
        """Return the reply to the script's next command, as a client would parse it."""
        self.steps = 0
        try:
            if words is None:
                raise CommandError(BAD_WORDS)
            if not words:
                raise CommandError(NO_WORDS)
            return self._parsed(self.call(words), protocol)
        except RaftException as error:
            self.steps += ERROR_STEPS
            return ReplyError(error.wire())


@mypyc_attr(allow_interpreted_subclasses=True)
class LuaEngine:
    """Lends each run an interpreter, since a process may have nodes in several threads."""

    def __init__(self) -> None:
        self._idle: list[Interpreter] = []

    def _create(self) -> Interpreter:
        return Interpreter(SCRIPT_MEMORY_BYTES_MAX)

    def _take(self) -> Interpreter:
        try:
            return self._idle.pop()
        except IndexError:
            return self._create()

    def _give_up(self, memory_bytes_max: int = 0) -> CommandError:
        most = (memory_bytes_max or SCRIPT_MEMORY_BYTES_MAX) // MIB
        return CommandError(f"the script was ended: it takes more than {most} MiB")

    def check(self, sha: str, text: str) -> None:
        """Raise CommandError if a script does not compile."""
        interpreter = self._take()
        try:
            interpreter.check(sha, text)
        except NoRoom:
            raise self._give_up() from None
        finally:
            self._idle.append(interpreter)

    def run(
        self,
        sha: str,
        text: str,
        words: Words,
        key_count: int,
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """Run a script and return its result. Raises ReplyError or CommandError.

        `words` is the whole command, as in `EVAL script 1 key argument`. If `function` is given,
        `text` is a library and that function is called. An empty name lists its functions.
        """
        interpreter = self._take()
        try:
            return interpreter.run(sha, text, words, key_count, journal, function)
        except NoRoom:
            journal.is_too_large = True
            raise self._give_up(journal.memory_bytes_max) from None
        finally:
            self._idle.append(interpreter)
