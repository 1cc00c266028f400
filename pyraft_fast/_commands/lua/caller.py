"""A script as the gate sees it."""

from typing import Final

from pyraft_fast._commands.acl.run_as import denial_in_script
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import Users
from pyraft_fast._commands.gate import Caller, GatedCommand
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, RaftException

UNKNOWN: Final = "Unknown Redis command called from script"


class ScriptCaller(Caller):
    """The sender of `redis.call`. A restricted user's script has `acting`: users, user, level."""

    def __init__(self, may_write: bool, acting: tuple[Users, User, int] | None = None) -> None:
        super().__init__(is_nested=True)
        self.is_restricted = acting is not None or not may_write
        self._may_write = may_write
        self._acting = acting

    def malformed(self, command: GatedCommand | None, words: Words) -> RaftException:
        if command is not None:
            return CommandError("Wrong number of args calling Redis command from script")
        if words[0].lower() in SPECS:
            return CommandError("This Redis command is not allowed from script")
        return CommandError(UNKNOWN)

    def denial(self, command: GatedCommand, words: Words) -> RaftException | None:
        error = None if self._acting is None else denial_in_script(*self._acting, words)
        if error is None and command.write and not self._may_write:
            return CommandError("Write commands are not allowed from read-only scripts.")
        return error
