"""Scripts at levels 1 to 4.

They share an interpreter, which is fuller on one node than on another. A script that runs out of
memory there starts over in a new one with four times the room, and the replies it has already
received are replayed. Only this second run can fail for lack of memory.
"""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, Final

from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.data.script_run import ScriptRow, ScriptRun
from pyraft_fast._commands.lua.engine import (
    JSON_PATTERNS,
    SOURCES,
    Interpreter,
    LuaEngine,
    NoRoom,
    host_of,
)
from pyraft_fast._commands.spec import level_of
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.words import option
from pyraft_fast._legacy import rules
from pyraft_fast._limits import SCRIPT_MEMORY_BYTES_MAX
from pyraft_fast._native._lua import LuaState
from pyraft_fast.errors import CommandError

SHARED_BYTES_MAX: Final = SCRIPT_MEMORY_BYTES_MAX // 4
COMPILED_MAX: Final = 1024  # scripts that a shared interpreter keeps


class SharedInterpreter(Interpreter):
    """Runs all scripts in one heap, so their images are empty."""

    def __init__(self, memory_bytes_max: int, level: int) -> None:
        self.level = level
        super().__init__(memory_bytes_max)

    def _open(self, bytes_max: int, steps_max: int, too_long: bytes) -> Any:
        state = LuaState(bytes_max, steps_max, too_long, self.level >= rules.METERED_SCRIPTS, False)
        self._state = SimpleNamespace(begin=state.begin, save=bytes, restore=bytes, clear=bytes)
        self._sandboxes = [b"", b""]
        host = host_of(self._random, too_long)
        host |= {name.encode(): SOURCES[name] for name in SOURCES if name != "sandbox"}
        host |= {b"is_isolated": False, b"json_patterns": [*JSON_PATTERNS[:2], JSON_PATTERNS[1]]}
        if self.level < rules.NEWER_SCRIPTS:
            host |= {b"level4": None, b"version": b"7.0.0", b"version_number": 0x070000}
            host[b"json_patterns"] = [b'["\\%z\x01-\x1f]', b"[%d%-]", b"[%d%-]"]
        if self.level < rules.METERED_SCRIPTS:
            host[b"level3"] = None
        return state.load(SOURCES["sandbox"], b"=sandbox", host)


class SharedEngine(LuaEngine):
    """Gives a script that runs out of memory a second try, in an interpreter of its own."""

    def __init__(self, level: int) -> None:
        super().__init__()
        self.level = level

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
        self, sha: str, text: str, keys: list[str], arguments: list[str], journal: Any,
        function: str | None = None,
    ) -> object:  # fmt: skip
        """See `LuaEngine`."""

        def attempt(interpreter: Interpreter) -> object:
            journal.again = journal.had[::-1]
            return interpreter.run(sha, text, keys, arguments, journal, function)

        return self._try(attempt, self.level)


class OldRun(ScriptRun):
    """Records the replies that a script receives, to replay them if it has to start over."""

    def __init__(self, context: Context, may_write: bool, user: User | None) -> None:
        super().__init__(context, may_write, user)
        self.is_metered = self.level >= rules.METERED_SCRIPTS
        self.is_logged = may_write and self.is_metered
        self.had: list[tuple[object, int]] = []
        self.again: list[tuple[object, int]] = []  # still to be replayed, newest first

    def _reply(self, words: list[str] | None, protocol: int) -> object:
        if self.again:
            reply, self.steps = self.again.pop()
        else:
            reply = super()._reply(words, protocol)
            self.had.append((reply, self.steps))
        return reply

    def _is_too_new(self, name: str) -> bool:
        return level_of(name.lower()) > max(self.level, rules.METERED_SCRIPTS)  # never hidden

    def _check_permission(self, row: ScriptRow, words: list[str]) -> None:
        has_options = row.name in ("zrank", "zrevrank", "set") and len(words) > 3
        if has_options and not self._store.allows(rules.NEWER_SCRIPTS):  # WITHSCORE and IFEQ
            if row.name != "set":
                raise self._caller.malformed(row.signature, words)  # before permissions and prices
            words = [*words[:3], *(word for word in words[3:] if option(word) == "GET")]
        super()._check_permission(row, words)

    def _check_repeatable(self, row: ScriptRow, words: list[str]) -> None:
        if self.is_metered:
            super()._check_repeatable(row, words)
        elif row.pages:
            raise CommandError(
                f"{row.name.upper()} gives other pages on other nodes: only EVAL_RO and EVALSHA_RO "
                "may call it"
            )

    def call(self, words: list[str]) -> object:
        """See `ScriptRun`. Level 2 charges nothing for a command's work."""
        if self.is_metered:
            return super().call(words)
        row = self._admit(words)
        self.steps = row.steps
        return self._run(row, words)

    def end(self) -> None:
        """See `ScriptRun`."""
        super().end()
        self.had, self.again = [], []


OLD_ENGINES: Final[dict[int, LuaEngine]] = {
    level: SharedEngine(level) for level in range(1, rules.ISOLATED_SCRIPTS)
}
