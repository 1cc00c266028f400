"""A handler as the gate sees it, when it uses `node.call`."""

from pyraft_fast._commands.gate import Caller, GatedCommand
from pyraft_fast._store.words import Words, arity_error
from pyraft_fast.errors import CommandError, RaftException


class HandlerCaller(Caller):
    """Its user's rules for commands do not apply. Those for keys are the gate's `scope`."""

    def __init__(self, may_write: bool) -> None:
        super().__init__(is_nested=True)
        self.is_restricted = not may_write

    def malformed(self, command: GatedCommand | None, words: Words) -> RaftException:
        if command is not None:
            return arity_error(command.name)
        return CommandError(
            f"node.call cannot run {words[0][:40]!r} in a handler: it takes the built-in commands "
            "on data. To run another handler, call its function"
        )

    def denial(self, command: GatedCommand, words: Words) -> RaftException | None:
        if not command.write:
            return None
        return CommandError(
            f"a read handler cannot call {command.name!r}: make it a @raft.write_handler, or give "
            "it the flags 'we'"
        )
