"""SCRIPT DEBUG. There is no Lua debugger, and a refusal alone would do harm.

`redis-cli --ldb --eval` ignores the reply to SCRIPT DEBUG YES, and sends its EVAL. Its user expects
the script's changes to be thrown away. So the connection runs nothing more until it sends
SCRIPT DEBUG NO or RESET.
"""

from typing import Final

from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

NO_DEBUGGER: Final = (
    "there is no Lua debugger, so this connection runs nothing until SCRIPT DEBUG NO. To try a "
    "script without changing data, use EVAL_RO, or a node that has a copy of the data"
)


class DebugMode:
    """Refuses a connection's commands. Like `SubscriberMode`, it takes a transaction's place."""

    def accept(self, connection: Connection, command: BoundCommand, words: list[str]) -> None:
        """Take a command that the gate has admitted."""
        if command.name in ("quit", "reset"):
            connection.run_alone(command, words)
        else:
            connection.reply(CommandError(NO_DEBUGGER))


DEBUGGING: Final = DebugMode()


def answer(connection: Connection, command: BoundCommand, words: list[str]) -> bool:
    """Answer the command if it is SCRIPT DEBUG, and return whether it is.

    This comes before the gate. If that refused the command during an election, the EVAL after it
    would still run.
    """
    is_ours = command.name == "script" and command.spec.is_built_in
    if not (is_ours and len(words) == 3 and str(words[1]).lower() == "debug"):
        return False
    if not connection.caller.is_authenticated or connection.transaction not in (None, DEBUGGING):
        return False

    mode = str(words[2]).lower()
    if mode == "no":
        end(connection)
        connection.reply(Status("OK"))
    elif mode in ("yes", "sync"):
        connection.enter_mode(DEBUGGING)
        connection.reply(CommandError(NO_DEBUGGER))
    else:
        connection.reply(CommandError("Use SCRIPT DEBUG YES/SYNC/NO"))
    return True


def end(connection: Connection) -> None:
    """Let the connection run commands again."""
    connection.leave_mode(DEBUGGING)
