"""A run of a script whose limits follow its `Budget`."""

from typing import Any, Final

from pyraft_fast._base.limits import REPLY_BYTES_MAX, SCRIPT_GROWN_MEMORY_BYTES_MAX
from pyraft_fast._base.refusals import is_reply_too_long
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.data.costs import size_of
from pyraft_fast._commands.lua.budget import (
    BOUNDED_STEPS_MAX,
    ELEMENT_ALLOWANCE_STEPS,
    ELEMENT_STEPS,
    Budget,
)
from pyraft_fast._commands.lua.script_run import SCRIPT_COMMANDS, ScriptCommand, ScriptRun
from pyraft_fast._commands.lua.sizes import weigh
from pyraft_fast._commands.lua.values import as_parsed, parse
from pyraft_fast._native._raw_text import RawText, ValueFilter
from pyraft_fast._native._resp import encode_within
from pyraft_fast._store import rules
from pyraft_fast._store.script_limits import (
    SHARED_SETTINGS,
    STOPPED,
    base_steps,
    extra_steps_at_stop,
)
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException

GRANT_STEPS_MIN: Final = 50_000  # smaller amounts add up first, which spares short scripts the call
NEAR_PLACES: Final = 100  # from an end of a list
NEAR_STEPS: Final = 300  # to remove an element there

_RAW_TEXT: Final[type] = RawText  # mypyc looks an imported name up at each use


def _values_of(name: str) -> object:
    command = SCRIPT_COMMANDS.get(name.lower())
    return None if command is None else command.spec.values


_VALUE_FILTER: Final = ValueFilter(_values_of)


class BudgetedRun(ScriptRun):
    """Shows each command to the budget, and raises the interpreter's limits to match it.

    Creating this object costs a tenth of a short script. So one serves all scripts of a database,
    each from `begin` to `end`.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context, False, None)
        self._budget = Budget(self._store)

    def begin(
        self,
        context: Context,
        store: Store,
        may_write: bool,
        user: User | None,
        name: str,
        words: Words,
    ) -> None:
        """Prepare for a script that starts in `store`, with nothing left of the previous one."""
        self._reset_journal(store.level)
        self._reset_run(context, store, may_write, user)
        if store.has_database(SHARED_SETTINGS):
            self.steps_max = base_steps(store.databases) or self.steps_max
        self.extra_steps = 0
        self._name = name
        self._base_memory_bytes = self.memory_bytes_max
        self._reply_bytes_max: int = REPLY_BYTES_MAX
        self._next_grant_steps = GRANT_STEPS_MIN
        self._used_allowance_steps = 0
        self._is_write = False  # the current command

        self._budget.begin(store, self.steps_max)
        for place in range(3, len(words)):
            word = words[place]
            is_text = type(word) is str or type(word) is _RAW_TEXT
            self._budget.add(1, weigh(word if is_text else str(word)))

    def end(self) -> None:
        """See `ScriptRun`."""
        super().end()
        self._budget.end()

    def filter_values(self, words: list[Any]) -> None:
        """See `ReplyJournal`."""
        _VALUE_FILTER.apply(words)

    def call(self, words: list[str]) -> object:
        """See `ScriptRun`."""
        command, budget = self._admit(words), self._budget
        # Keys are counted before the command runs, while they still have the size that it found.
        self._visit_keys(command, words)
        if 0 < command.offset_place < len(words) and self.level >= rules.STRING_PASSES:
            budget.reach(words[1], words[command.offset_place])
        self._grant()

        if command.edits_at_match and self._matches_near_end(command, words):
            self.steps = NEAR_STEPS
            reply = self._run(command, words)
        else:
            reply = self._run_priced(command, words)

        self._is_write = command.changes_data
        if command.may_create:
            budget.note_write(words)
        if command.moves_keys:
            budget.follow(command.name, words)
        if command.selects:
            budget.select(self._store)
        return self._without_rounding(command, reply)

    def _visit_keys(self, command: ScriptCommand, words: list[str]) -> None:
        if command.has_one_key:
            self._budget.visit(words[1], command.may_create)
        elif command.has_only_keys:
            for place in range(1, len(words)):
                self._budget.visit(words[place], command.may_create)
        elif command.lists_keys:
            self._budget.list_keys()
        elif command.has_keys:
            for key in command.keys_in(words):
                self._budget.visit(key, command.may_create)

    def _charge(self, command: ScriptCommand, steps: int) -> None:
        """Take a price from the allowance if that can pay it, and otherwise from the steps."""
        if command.is_bounded or steps <= BOUNDED_STEPS_MAX:
            used_steps = self._used_allowance_steps + min(steps, BOUNDED_STEPS_MAX)
            if used_steps <= self._allowance_steps():
                self._used_allowance_steps = used_steps
                return
        super()._charge(command, steps)

    def _allowance_steps(self) -> int:
        if self.level < rules.SCRIPT_ALLOWANCES:
            return -1
        count = self._budget.element_count
        if self._store.has_database(STOPPED):
            steps_at_stop = extra_steps_at_stop(self._store.databases, self._name)  # see `_grant`
            if steps_at_stop is not None:
                count = min(count, steps_at_stop // ELEMENT_STEPS)
        return count * ELEMENT_ALLOWANCE_STEPS

    def _matches_near_end(self, command: ScriptCommand, words: list[Any]) -> bool:
        """Whether an LREM or LINSERT is over after a few elements of a long list.

        Its usual price grows with the list, so no budget would let a script empty one that way.
        """
        is_removal = command.name == "lrem"
        if not is_removal and self.level < rules.SCRIPT_ALLOWANCES:
            return False
        if size_of(self._context, words[1]) <= 10 * NEAR_PLACES:
            return False
        rank = words[2] if is_removal else "1"
        search = ["lpos", words[1], words[3], "rank", rank, "maxlen", str(NEAR_PLACES)]
        try:
            return SCRIPT_COMMANDS["lpos"].function(self._context, search) is not None
        except RaftException:  # a count of 0, or an error that LREM reports itself
            return False

    def _parsed(self, reply: object, protocol: int) -> object:
        if isinstance(reply, int) or reply is None:
            return as_parsed(reply, protocol, self._items_max)
        if isinstance(reply, str):
            self._note_reply(reply, weigh(reply))
            return as_parsed(reply, protocol, self._items_max)
        if type(reply) is RawText:
            self._note_reply(reply, weigh(reply))
            return reply

        bytes_max = self._reply_bytes_max
        encoded = encode_within(reply, protocol, bytes_max)
        is_too_long = is_reply_too_long(encoded)
        self._note_reply(reply, bytes_max if is_too_long else len(encoded))
        # Noting the reply may have started the weighing, and so raised the limit.
        if is_too_long and self._reply_bytes_max > bytes_max:
            encoded = encode_within(reply, protocol, self._reply_bytes_max)
        return parse(encoded, self._items_max)

    def _note_reply(self, reply: object, size_bytes: int) -> None:
        self._budget.note_reply(reply, size_bytes, self._is_write)
        self._grant()

    def _grant(self) -> None:
        steps, memory_bytes = self._budget.steps, self._budget.memory_bytes
        if steps < self._next_grant_steps:
            return
        self._next_grant_steps = steps + GRANT_STEPS_MIN

        # An endless loop of RPUSH leaves a list of 1.5 million elements. If its next call counted
        # those, it would leave 25 million, and the call after that would fill the memory.
        steps_at_stop = extra_steps_at_stop(self._store.databases, self._name)
        if steps_at_stop is not None:
            steps = min(steps, steps_at_stop)

        memory_bytes = min(memory_bytes, SCRIPT_GROWN_MEMORY_BYTES_MAX - self._base_memory_bytes)
        self.memory_bytes_max = self._base_memory_bytes + memory_bytes
        self._reply_bytes_max = REPLY_BYTES_MAX + memory_bytes // 3
        self.state.extend(steps - self.extra_steps, self.memory_bytes_max)
        self.steps_max += steps - self.extra_steps
        self.extra_steps = steps
