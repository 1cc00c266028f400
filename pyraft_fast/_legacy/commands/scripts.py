"""Runs Lua scripts as levels 1 to 7 did, to replay old logs.

An *engine* chooses the interpreter for a script, and a *run* answers that script's `redis.call`.
`_commands.lua.scripts` picks both by the log's level:

    levels 1 to 4   `SharedEngine`, with an `OldRun`
    levels 5 and 6  `WholeHeapEngine`, with today's `ScriptRun`
    level 7         `PythonLibrariesEngine`, likewise

Up to level 4, all scripts share an interpreter, which is fuller on one node than on another. So a
script that runs out of memory there starts over in a new one with four times the room, and only
this second try can fail for lack of memory. If it had already called INCR and received 5, the
second try receives that 5 again, and INCR does not run twice.
"""

import threading
from collections.abc import Callable
from typing import Final, cast

from pyraft_fast._base.limits import SCRIPT_MEMORY_BYTES_MAX
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.lua.caller import ScriptCaller
from pyraft_fast._commands.lua.engine import Interpreter, LuaEngine, NoRoom, ReplyJournal
from pyraft_fast._commands.lua.script_run import ScriptCommand, ScriptRun
from pyraft_fast._commands.spec import level_of
from pyraft_fast._legacy import rules
from pyraft_fast._legacy.commands.lua.interpreters import (
    PythonLibrariesInterpreter,
    SharedInterpreter,
    WholeHeapInterpreter,
)
from pyraft_fast._store.rules import SMALL_IMAGES
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words, option
from pyraft_fast.errors import CommandError

SHARED_BYTES_MAX: Final = SCRIPT_MEMORY_BYTES_MAX // 4
COMPILED_MAX: Final = 1024  # scripts that a shared interpreter keeps


class PythonLibrariesEngine(LuaEngine):
    """The engine of level 7, whose interpreter has that level's globals and libraries."""

    def _create(self) -> Interpreter:
        return PythonLibrariesInterpreter(SCRIPT_MEMORY_BYTES_MAX)


class WholeHeapEngine(LuaEngine):
    """The engine of levels 5 and 6, which starts each script from a copy of the whole heap."""

    def _create(self) -> Interpreter:
        return WholeHeapInterpreter(SCRIPT_MEMORY_BYTES_MAX)


class OldRun(ScriptRun):
    """A script's calls at levels 1 to 4. It records their replies for a second try."""

    def __init__(self, context: Context, may_write: bool, user: User | None) -> None:
        super().__init__(context, may_write, user)
        self.is_metered = self.level >= rules.METERED_SCRIPTS  # it pays for its commands' work
        self.is_logged = may_write and self.is_metered
        # Each reply, with the steps that its command has cost.
        self._received: list[tuple[object, int]] = []
        self._to_replay: list[tuple[object, int]] = []  # newest first

    def start_over(self) -> None:
        """Answer the next calls with the replies that the script has received so far."""
        self._to_replay = self._received[::-1]

    def next(self, words: list[str] | None, protocol: int) -> object:
        """Answer one `redis.call`, with a recorded reply if any is left."""
        if self._to_replay:
            reply, self.steps = self._to_replay.pop()
        else:
            reply = super().next(words, protocol)
            self._received.append((reply, self.steps))
        return reply

    def _is_too_new(self, name: str) -> bool:
        """Commands up to level 3 count as known, even at a lower level."""
        return level_of(name.lower()) > max(self.level, rules.METERED_SCRIPTS)

    def _check_permission(self, command: ScriptCommand, words: list[str]) -> None:
        """Below level 4, ZRANK and ZREVRANK have no WITHSCORE, and SET has no IFEQ."""
        has_options = command.name in ("zrank", "zrevrank", "set") and len(words) > 3
        if has_options and not self._store.allows(rules.NEWER_SCRIPTS):
            if command.name != "set":
                caller: ScriptCaller = self._caller
                raise caller.malformed(command.gated, words)  # before permissions and prices
            # Of SET's options, only GET then decides whether the user must be allowed to read.
            words = [*words[:3], *(word for word in words[3:] if option(word) == "GET")]
        super()._check_permission(command, words)

    def _check_repeatable(self, command: ScriptCommand, words: list[str]) -> None:
        """Below level 3, a script that may write cannot call SCAN or its relatives."""
        if self.is_metered:
            super()._check_repeatable(command, words)
        elif command.pages:
            raise CommandError(
                f"{command.name.upper()} gives other pages on other nodes: only EVAL_RO and "
                "EVALSHA_RO may call it"
            )

    def call(self, words: list[str]) -> object:
        """Run a command. Below level 3, it costs a fixed number of steps, whatever its work."""
        if self.is_metered:
            return super().call(words)
        command = self._admit(words)
        self.steps = command.steps
        return self._run(command, words)

    def end(self) -> None:
        """Drop the recorded replies, which may be large."""
        super().end()
        self._received, self._to_replay = [], []


class _ThreadState(threading.local):
    interpreter: SharedInterpreter | None = None


class SharedEngine(LuaEngine):
    """The engine of levels 1 to 4, which gives a script that runs out of memory a second try."""

    def __init__(self, level: int) -> None:
        super().__init__()
        self.level = level
        self._local = _ThreadState()  # a process may have nodes in several threads

    def _try(self, action: Callable[[Interpreter], object], second_level: int) -> object:
        """Do `action` in the shared interpreter, or else in a new one of `second_level`."""
        shared = self._local.interpreter
        if shared is None or shared.script_count >= COMPILED_MAX:
            shared = self._local.interpreter = SharedInterpreter(SHARED_BYTES_MAX, self.level)
        try:
            return action(shared)
        except NoRoom:
            shared = self._local.interpreter = None  # free its memory before the second try
        try:
            return action(SharedInterpreter(SCRIPT_MEMORY_BYTES_MAX, second_level))
        except NoRoom:
            raise self._give_up() from None

    def check(self, sha: str, text: str) -> None:
        """Raise CommandError if a script does not compile."""
        self._try(lambda interpreter: interpreter.check(sha, text), second_level=1)

    def run(
        self,
        sha: str,
        text: str,
        words: Words,
        key_count: int,
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """Run a script and return its result. At these levels, `journal` is an `OldRun`."""
        old_run = cast(OldRun, journal)

        def attempt(interpreter: Interpreter) -> object:
            old_run.start_over()
            return interpreter.run(sha, text, words, key_count, old_run, function)

        return self._try(attempt, self.level)


def old_engines() -> dict[int, LuaEngine]:
    """Create an engine for each level."""
    engines: dict[int, LuaEngine] = {
        level: SharedEngine(level) for level in range(1, rules.ISOLATED_SCRIPTS)
    }
    engines[SMALL_IMAGES] = PythonLibrariesEngine()
    return engines | dict.fromkeys(range(rules.ISOLATED_SCRIPTS, SMALL_IMAGES), WholeHeapEngine())
