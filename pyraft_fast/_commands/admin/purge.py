"""RAFT.PURGE, with which `pyraft-fast purge` drives each node; see `_server.snapshots.purge`."""

from typing import Final

from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import ALL_KEYS
from pyraft_fast._store.words import Words, option, positive, syntax_error
from pyraft_fast.future import Future

COMMANDS: Final = Commands("cluster")


@COMMANDS.local(
    "RAFT.PURGE <SCRIPTS|REMAINS|STATUS|START index>",
    "0.11.0",
    "Removes deleted data from this node's files, for pyraft-fast purge.",
    words_max=3,
    acl=ADMIN,
    complexity=ALL_KEYS,
)
def do_purge(node: AdminHost, words: Words) -> Future:
    step = option(words[1]), len(words)
    if step == ("SCRIPTS", 2):  # for an operator, who may lack SCRIPT FLUSH
        return node.request_async("script", "flush")
    if step == ("REMAINS", 2):
        return node.engine.requests.survey_remains()
    if step == ("STATUS", 2):
        return node.engine.requests.purge_status()
    if step == ("START", 3):
        return node.engine.requests.start_purge(positive(words[2]))
    raise syntax_error()
