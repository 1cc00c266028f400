"""The `complexity` field of COMMAND DOCS, which some clients require."""

from __future__ import annotations

from typing import Final

from pyraft_fast.worker.acl.categories import Facts, each
from pyraft_fast.worker.records import OURS, Command

_CONSTANT: Final = "O(1) for each argument and each element returned or removed"
_ORDERED: Final = "O(log N) for each argument, plus O(1) for each element returned or removed"
_CODE: Final = "Depends on the code that runs"
_BY_GROUP: Final = {**each("sorted-set geo stream", _ORDERED), "scripting": _CODE}
_BY_NAME: Final = {
    **each(
        "bitcount bitop bitpos copy dump lindex linsert lpos lrem lset restore restore-asking "
        "sdiff sdiffstore sinter sintercard sinterstore sunion sunionstore",
        "At most O(N), where N is the size of the values",
    ),
    **each(
        "georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore "
        "sort sort_ro zdiff zdiffstore zinter zintercard zinterstore zrangestore zunion "
        "zunionstore",
        "At most O(N log N), where N is the number of elements in the values",
    ),
    **each(
        "bgrewriteaof bgsave checkpoint flushall flushdb keys raft.backup save",
        "O(N), where N is the number of keys",
    ),
    **each("getdump hscan scan sscan zscan", "O(N) for a full iteration over N elements"),
    **each("exec raft raft.once sentinel", "Depends on the commands that it runs"),
    "lcs": "O(N*M), where N and M are the lengths of the strings",
}


def complexity_of(command: Command, facts: dict[str, Facts]) -> str:
    """Describe how a command's running time grows. `facts` includes its subcommands."""
    if OURS.get(command.name) is not command:
        return _CODE
    if len(facts) > 1:
        return "Depends on the subcommand"
    return _BY_NAME.get(command.name) or _BY_GROUP.get(command.group, _CONSTANT)
