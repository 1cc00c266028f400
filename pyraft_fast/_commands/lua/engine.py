"""Runs scripts with the same outcome on every node, even when a limit stops them.

Step counts are the same everywhere. Memory use is not, because an interpreter that has run other
scripts is fuller than a new one. A script first runs in a shared interpreter. If it runs out of
memory there, it starts over in a new one with four times the room, and the replies it has already
received are replayed. Only this second run can fail for lack of memory.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from functools import partial
from importlib import resources
from typing import Any, Final

from pyraft_fast._commands.lua import libraries
from pyraft_fast._commands.lua.values import packed, unpacked
from pyraft_fast._commands.words import text as word_of
from pyraft_fast._limits import (
    MIB,
    SCRIPT_MEMORY_BYTES_MAX,
    SCRIPT_STEPS_MAX,
    SCRIPT_TEXT_BYTES_MAX,
)
from pyraft_fast._native._lua import LuaState
from pyraft_fast.errors import CommandError, RaftException, ReplyError

REDIS_VERSIONS: Final = ((7, 0, 0), (7, 4, 0))  # as scripts see it before NEWER_LEVEL, and from it
NEWER_LEVEL: Final = 4  # it also brought `server` in libraries, `redis.log` and a laxer cjson
LOG_LINES_MAX: Final = 10  # for each run of a script
LOG_CHARS_MAX: Final = 1000
LOG_LEVELS: Final = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)
SHARED_BYTES_MAX: Final = SCRIPT_MEMORY_BYTES_MAX // 4
METERED_LEVEL: Final = 3  # the agreement level from which scripts pay for the work they cause
COMPILED_MAX: Final = 1024  # scripts that an interpreter keeps
OUT_OF_MEMORY: Final = "not enough memory"  # Lua's own message
BAD_WORDS: Final = "Lua redis lib command arguments must be strings or integers"
NO_WORDS: Final = "Please specify at least one argument for this redis lib call"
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
# Redis accepts control characters in strings, and numbers such as +1, inf and NaN. A switch inside
# json.lua would cost the scripts of earlier levels more steps.
LAX_JSON: Final = (
    SOURCES["json"]
    .replace(rb"""find(text, '["\\%z\1-\31]', from)""", rb"""find(text, '["\\%z]', from)""")
    .replace(b'find(letter, "[%d%-]")', b'find(letter, "[%d%-%+iInN]")')
)


class NoRoom(Exception):
    """The script took more memory than the interpreter may have."""


def _may_call(running: libraries.Random, *words: Any) -> Any:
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


class Interpreter:
    """One Lua state with the sandbox in it."""

    def __init__(self, memory_bytes_max: int, level: int = 0) -> None:
        self.level = level
        is_metered, version = level >= METERED_LEVEL, REDIS_VERSIONS[level >= NEWER_LEVEL]
        self._too_long = f"ERR the script was ended after {SCRIPT_STEPS_MAX} steps"
        too_long = self._too_long.encode()
        self._state = LuaState(memory_bytes_max, SCRIPT_STEPS_MAX, too_long, is_metered)
        # Lua's callbacks must not refer to `self`: the cycle would keep the state's memory alive.
        self._random = libraries.Random()
        self._compiled: set[str] = set()
        host = {
            b"sha1hex": lambda data: hashlib.sha1(data, usedforsecurity=False).hexdigest().encode(),
            b"random": libraries.answering(self._random.random),
            b"random_seed": libraries.answering(self._random.seed),
            b"bit": {
                name.encode(): libraries.answering(one) for name, one in libraries.BIT.items()
            },
            b"struct": {name.encode(): one for name, one in libraries.STRUCT.items()},
            b"double_bytes": libraries.double_bytes,
            b"double_of": libraries.double_of,
            b"may_call": libraries.answering(partial(_may_call, self._random)),
            b"level3": SOURCES["level3"] if is_metered else None,
            b"level4": SOURCES["level4"] if level >= NEWER_LEVEL else None,
            b"log": partial(_log, self._random),
            b"json": LAX_JSON if level >= NEWER_LEVEL else SOURCES["json"],
            b"msgpack": SOURCES["msgpack"],
            b"text_bytes_max": SCRIPT_TEXT_BYTES_MAX,
            b"out_of_memory": OUT_OF_MEMORY.encode(),
            b"too_long": too_long,
            b"version": ".".join(map(str, version)).encode(),
            b"flags": {flag.encode(): True for flag in FLAGS},
            b"version_number": version[0] << 16 | version[1] << 8 | version[2],
        }
        self._compile, self._run, self._run_library = self._state.load(
            SOURCES["sandbox"], b"=sandbox", host
        )

    @property
    def is_full(self) -> bool:
        """Whether it has compiled so many scripts that it should be replaced."""
        return len(self._compiled) >= COMPILED_MAX

    def check(self, sha: str, text: str, is_library: bool = False) -> None:
        """Compile a script. Raises CommandError if it is invalid."""
        if sha in self._compiled:
            return
        name, what = b"@user_script", "script (new function)"
        if is_library:
            name, what = b"@user_function", "function"
        if text[:1] == "\x1b":
            raise CommandError(f"Error compiling {what}: bytecode is not accepted")
        ok, trouble = self._compile(sha, text, name)
        if not ok:
            if trouble == OUT_OF_MEMORY:
                raise NoRoom
            raise CommandError(f"Error compiling {what}: {trouble}")
        self._compiled.add(sha)

    def run(
        self,
        sha: str,
        text: str,
        keys: list[str],
        arguments: list[str],
        journal: ReplyJournal,
        function: str | None = None,
    ) -> Any:
        """Run a script and return its result. Raises NoRoom, ReplyError or CommandError."""
        self._state.begin(journal)
        self._random.journal = journal
        self.check(sha, text, function is not None)
        if function is None:
            ok, reply = self._run(sha, keys, arguments)
        else:
            ok, reply = self._run_library(sha, function or None, keys, arguments)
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
        self.is_metered = level >= METERED_LEVEL
        self.lines_logged = 0
        self.is_runaway = False  # the script was stopped at the step limit
        self.steps = 0  # the cost of the last command, which `call` adds to; see `costs`
        self._seed = -1
        self._had: list[tuple[Any, int]] = []
        self._again: list[tuple[Any, int]] = []  # still to be replayed, newest first

    def call(self, words: list[str]) -> Any:
        """Run a command and return its handler's result. Raises RaftException."""
        raise NotImplementedError

    def may_call(self, words: list[str]) -> bool:
        """Whether the script's user may run a command. Raises ValueError for an unknown one."""
        raise NotImplementedError

    def draw(self) -> int:
        """48 random bits."""
        raise NotImplementedError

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

    def next(self, words: list[str] | None, protocol: int) -> Any:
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
        self._had.append((reply, self.steps))
        return unpacked(reply)


def _too_large() -> CommandError:
    most = SCRIPT_MEMORY_BYTES_MAX // MIB
    return CommandError(f"the script was ended: it takes more than {most} MiB")


class LuaEngine:
    """Keeps one shared interpreter per thread, since a process may hold several nodes."""

    def __init__(self) -> None:
        self._own: Any = threading.local()

    def _interpreter(self, level: int) -> Interpreter:
        shared: Interpreter | None = getattr(self._own, "shared", None)
        if shared is None or shared.is_full or shared.level != level:
            shared = self._own.shared = Interpreter(SHARED_BYTES_MAX, level)
        return shared

    def check(self, sha: str, text: str, level: int) -> None:
        """Raise CommandError if a script does not compile."""
        try:
            return self._interpreter(level).check(sha, text)
        except NoRoom:
            self._own.shared = None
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
    ) -> Any:
        """Run a script and return its result. Raises ReplyError or CommandError.

        If `function` is given, `text` is a library and that function is called. An empty name lists
        the library's functions.
        """
        try:
            return self._interpreter(journal.level).run(
                sha, text, keys, arguments, journal, function
            )
        except NoRoom:
            self._own.shared = None
        journal.begin_anew()
        try:
            own = Interpreter(SCRIPT_MEMORY_BYTES_MAX, journal.level)
            return own.run(sha, text, keys, arguments, journal, function)
        except NoRoom:
            raise _too_large() from None
