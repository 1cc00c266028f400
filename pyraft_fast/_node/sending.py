"""Checks the calls of a node's own program, and chooses who sends them.

The objects that `node[Orders]` and `node.retrying()` return hold on to `_find`, `_ask` and
`_retry`. A test cluster may later replace the node's parts (`testing._nodes`), so these methods
look them up at each call.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._commands.handlers import numbers
from pyraft_fast._node.context_manager import NodeContextManager
from pyraft_fast._store.mistakes import BYTES_AS_REPR, TUPLE_ARGUMENT
from pyraft_fast._store.targets import table_offset_of
from pyraft_fast.errors import (
    ConfigError,
)
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.read_level import ReadLevel

MISLEADING_TYPES: Final = frozenset({int, float, tuple, bytes})  # as arguments of `request`
# These commands apply `str` to their arguments.
TEXT_COMMANDS: Final = frozenset({"xadd", "publish", "spublish", "eval", "evalsha", "fcall"})


class Sending(NodeContextManager):
    """The private methods between a node's public calls and its engine."""

    def _find(self, machine: type[Machine]) -> Machine:
        if self.command_gate.router is not None or self.settings.group_number:
            self._check_group(machine)
        return self.machines.find(machine)

    def _ask(
        self,
        words: list[Any],
        blocks: bool = False,
        level: ReadLevel | None = None,
        timeout: float | None = None,
    ) -> Future:
        if timeout is not None and self._is_left_to_server():
            timeout = None  # no retry could help
        return self._sender.ask(words, blocks, level, timeout)

    def _retry(self, words: list[Any], blocks: bool, timeout: float) -> Future:
        if self._is_left_to_server():  # no retry could help
            return self.engine.calls.submit(words)
        return self._sender.retry(words, blocks, timeout)

    def _read_machine(
        self, machine: type[Machine], name: str, function: Callable[[], object]
    ) -> PendingRead:
        """Check each read of a feed or a condition, since a new node learns its group late."""

        def checked() -> object:
            self._check_group(machine)
            return function()

        return self.engine.calls.read(name, checked)

    def _check_group(self, machine: type[Machine]) -> None:
        if self._is_in_later_group():
            name = "them" if machine is Machine else machine.__name__
            raise ConfigError(
                f"machines run only in group 0, so call {name} through a Client, or "
                "only on the nodes of that group"
            )

    def _is_in_later_group(self) -> bool:
        """Whether the log, or else `--group`, puts this node in a group other than 0."""
        router = self.command_gate.router
        state = None if router is None else router.state
        return bool(self.settings.group_number if state is None else state.number)

    def _check_types(self, words: Any, target: int) -> None:
        """Refuse numbers as names, bytes as text, and tuples, which the log makes lists."""
        if not isinstance(words, (list, tuple)) or MISLEADING_TYPES.isdisjoint(map(type, words)):
            return
        worker = self.worker_map.get(table_offset_of(target))
        name = str(words[0]).lower()
        if worker is None or name in self.machines.methods:  # a machine restores declared types
            return
        spec = worker.table.resolve(name)
        check = numbers.check_of(name)
        if spec is None:
            return
        if check is not None and check.function is spec.function:
            check.check(self, words)
            if name in TEXT_COMMANDS and bytes in map(type, words):
                self.store.databases.warnings.refuse(None, TypeError, BYTES_AS_REPR, name)
        if spec.write and tuple in map(type, words):
            position = [*map(type, words)].index(tuple)
            self.store.databases.warnings.refuse(name, TypeError, TUPLE_ARGUMENT, position)
