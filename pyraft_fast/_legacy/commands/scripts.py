"""Scripts at levels 1 to 7.

Up to level 4 they share an interpreter, which is fuller on one node than on another. A script that
runs out of memory there starts over in a new one with four times the room, and the replies it has
already received are replayed. Only this second run can fail for lack of memory.
"""

import threading
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.limits import SCRIPT_MEMORY_BYTES_MAX
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.lua.engine import Interpreter, LuaEngine, NoRoom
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
    """The engine of level 7."""

    def _create(self) -> Interpreter:
        return PythonLibrariesInterpreter(SCRIPT_MEMORY_BYTES_MAX)


class WholeHeapEngine(LuaEngine):
    """The engine of levels 5 and 6."""

    def _create(self) -> Interpreter:
        return WholeHeapInterpreter(SCRIPT_MEMORY_BYTES_MAX)


class SharedEngine(LuaEngine):
    """Gives a script that runs out of memory a second try, in an interpreter of its own."""

    def __init__(self, level: int) -> None:
        super().__init__()
        self.level = level
        self._own = threading.local()

    def _try(self, action: Callable[[Interpreter], object], second_level: int) -> object:
        shared = getattr(self._own, "interpreter", None)
        if shared is None or len(shared._images) >= COMPILED_MAX:
            shared = self._own.interpreter = SharedInterpreter(SHARED_BYTES_MAX, self.level)
        try:
            return action(shared)
        except NoRoom:
            shared = self._own.interpreter = None
        try:
            return action(SharedInterpreter(SCRIPT_MEMORY_BYTES_MAX, second_level))
        except NoRoom:
            raise self._give_up() from None

    def check(self, sha: str, text: str) -> None:
        """See `LuaEngine`."""
        self._try(lambda interpreter: interpreter.check(sha, text), second_level=1)

    def run(
        self,
        sha: str,
        text: str,
        words: Words,
        key_count: int,
        journal: Any,
        function: str | None = None,
    ) -> object:
        """See `LuaEngine`."""

        def attempt(interpreter: Interpreter) -> object:
            journal.again = journal.had[::-1]
            return interpreter.run(sha, text, words, key_count, journal, function)

        return self._try(attempt, self.level)


class OldRun(ScriptRun):
    """Records the replies that a script receives, to replay them if it has to start over."""

    def __init__(self, context: Context, may_write: bool, user: User | None) -> None:
        super().__init__(context, may_write, user)
        self.is_metered = self.level >= rules.METERED_SCRIPTS
        self.is_logged = may_write and self.is_metered
        self.had: list[tuple[object, int]] = []
        self.again: list[tuple[object, int]] = []  # still to be replayed, newest first

    def next(self, words: list[str] | None, protocol: int) -> object:
        """See `ReplyJournal`."""
        if self.again:
            reply, self.steps = self.again.pop()
        else:
            reply = super().next(words, protocol)
            self.had.append((reply, self.steps))
        return reply

    def _is_too_new(self, name: str) -> bool:
        return level_of(name.lower()) > max(self.level, rules.METERED_SCRIPTS)  # never hidden

    def _check_permission(self, command: ScriptCommand, words: list[str]) -> None:
        has_options = command.name in ("zrank", "zrevrank", "set") and len(words) > 3
        if has_options and not self._store.allows(rules.NEWER_SCRIPTS):  # WITHSCORE and IFEQ
            if command.name != "set":
                raise self._caller.malformed(command.gated, words)  # before permissions and prices
            words = [*words[:3], *(word for word in words[3:] if option(word) == "GET")]
        super()._check_permission(command, words)

    def _check_repeatable(self, command: ScriptCommand, words: list[str]) -> None:
        if self.is_metered:
            super()._check_repeatable(command, words)
        elif command.pages:
            raise CommandError(
                f"{command.name.upper()} gives other pages on other nodes: only EVAL_RO and "
                "EVALSHA_RO may call it"
            )

    def call(self, words: list[str]) -> object:
        """See `ScriptRun`. Level 2 charges nothing for a command's work."""
        if self.is_metered:
            return super().call(words)
        command = self._admit(words)
        self.steps = command.steps
        return self._run(command, words)

    def end(self) -> None:
        """See `ScriptRun`."""
        super().end()
        self.had, self.again = [], []


def old_engines() -> dict[int, LuaEngine]:
    """Create an engine for each level."""
    engines: dict[int, LuaEngine] = {
        level: SharedEngine(level) for level in range(1, rules.ISOLATED_SCRIPTS)
    }
    engines[SMALL_IMAGES] = PythonLibrariesEngine()
    return engines | dict.fromkeys(range(rules.ISOLATED_SCRIPTS, SMALL_IMAGES), WholeHeapEngine())
