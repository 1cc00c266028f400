"""RAFT.LINK, by which the nodes of other groups call this one on its client port.

`_server.groups` answers the calls. It knows nothing of connections, so we pass it the caller.

HELLO and PROVE are a handshake in which the other node proves that it has the cluster's secret, and
CALL carries a request. The handler checks the caller's rights itself, so the command needs no AUTH.
"""

from typing import Final

from pyraft_fast._commands.definitions import Commands
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.groups.interface import LINK
from pyraft_fast._store.words import Words
from pyraft_fast.errors import TryAgain

COMMANDS: Final = Commands("cluster")


@COMMANDS.connection(
    "RAFT.LINK <HELLO|PROVE|CALL> argument ...",
    "0.3.0",
    "Carries the calls between groups.",
    before_auth=True,
    acl="connection",
    before_joining=True,
)
def link(connection: Connection, words: Words) -> object:
    # Unlike `gate.router`, this router always exists. Without groups, it has no commands.
    handler = connection.front.dispatch_table.router.commands.get(LINK)
    if handler is None:
        raise TryAgain("this node was not started with --group or --groups")
    return handler(connection.caller, words)
