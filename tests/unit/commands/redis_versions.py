"""Every known difference between Redis 7.0, which CI has, and a node.

A node reports version 7.4. Below level 6, its log keeps the answers of 7.0, so each version is
compared with a node at the level that must match it.
"""

import re
from typing import Any

from pyraft_fast._store.agreement import LEVEL, Agreement
from tests.support.peers import version_of
from tests.unit.commands.fake_node import FakeNode


def is_7_4(client: Any) -> bool:
    return version_of(client) == "Redis 7.4"


def node_like(client: Any, level: int = 1, kind: type[FakeNode] = FakeNode) -> Any:
    """A node that must answer as this server does: at `level` for 7.0, or else at the newest."""
    node = kind()
    node.store.agree(Agreement(LEVEL if is_7_4(client) else level))
    return node


# Differences at every level, since no log entry depends on them

# Redis 7.0 refuses these, because the command after GETKEYS has no arguments.
_WITHOUT_ARGUMENTS = {
    "get": "Invalid number of arguments specified for command",
    "ping": "The command has no key arguments",
    "x": "Invalid command specified",
}


def reworded(words: list[str], reply: Any) -> Any:
    """The reply of 7.4 to a command, given that of 7.0."""
    name = " ".join(words[:2]).lower()
    if name == "acl dryrun":
        return re.sub("^This user", f"User {words[2]}", reply)
    if name.startswith("command getkeys") and len(words) == 3:
        return re.sub("wrong number of arguments .*", _WITHOUT_ARGUMENTS[words[2]], reply)
    return reply


# Differences from level 6 on


def error(text: str) -> tuple[str, str]:
    return "error", text


def script(call: str) -> str:
    return f"eval 'return redis.pcall({call})' 0"


STREAM = "xadd s 1-1 f a; xadd s 2-1 f b; xadd s 3-1 f c; "
GROUP = "xgroup create s g $ mkstream; "
IS_NEW = "; xgroup createconsumer s g c"
LAG = """; eval 'return redis.call("xinfo", "groups", "s")[1][12]' 0"""
INACTIVE = """; eval 'return redis.call("xinfo", "consumers", "s", "g")[1][8] == -1' 0"""
BAD_ID = error("Invalid stream ID specified as stream command argument")
NOT_ALLOWED = error("This Redis command is not allowed from script")
UNBALANCED = "Unbalanced {} list of streams: for each stream key an ID or '{}' must be specified."

# Commands, and the last one's reply in 7.0 and in 7.4.
CHANGES: list[tuple[str, Any, Any]] = [
    (STREAM + "xread count 2 streams s +", BAD_ID, [["s", [["3-1", ["f", "c"]]]]]),
    (STREAM + "xtrim s maxlen 0; xread streams s none + +", BAD_ID, None),
    (GROUP + "xreadgroup group g c streams s >" + IS_NEW, 1, 0),
    (GROUP + "xclaim s g c 0 1-1" + IS_NEW, 1, 0),
    (GROUP + "xautoclaim s g c 0 0" + IS_NEW, 1, 0),
    (GROUP + STREAM + "xreadgroup group g c noack streams s >" + INACTIVE, None, 1),
    (GROUP + STREAM + "xreadgroup group g c count 1 streams s >; xtrim s maxlen 1" + LAG, 2, 1),
    (
        GROUP + STREAM + "xreadgroup group g c count 1 streams s >; xtrim s maxlen 1; "
        "xreadgroup group g c streams s >" + LAG,
        1, 0,
    ),
    (
        STREAM + "xdel s 3-1; xsetid s 2-1", "OK",
        error("The ID specified in XSETID is smaller than current max_deleted_entry_id"),
    ),
    (
        "xreadgroup group g c streams s t >", error(UNBALANCED.format("XREAD", "$")),
        error(UNBALANCED.format("'xreadgroup'", ">")),
    ),
    ("rpush l a; " + script('"blpop", "l", 0'), NOT_ALLOWED, ["l", "a"]),
    (script('"bzpopmin", "z", 0'), NOT_ALLOWED, None),
    (script('"blmove", "l", "m", "left", "left", 0'), NOT_ALLOWED, None),
    (
        script('"xread", "block", 0, "streams", "s", "$"'),
        error("xread command is not allowed with BLOCK option from scripts"), None,
    ),
    (script('"set", "k", 0.1') + "; get k", "0.10000000000000001", "0.1"),
    (script('"echo", 1e-5'), "1.0000000000000001e-05", "0.00001"),
    (script('"echo", 2^62'), "4.6116860184273879e+18", "4611686018427387904"),
    ("bitcount none 0 x", 0, error("value is not an integer or out of range")),
    ("bitpos none 1 0 1 x", -1, error("syntax error")),
    ("sscan none -1", ["0", []], error("invalid cursor")),
    ("hscan none ''", ["0", []], error("invalid cursor")),
    ("scan 0 novalues", error("syntax error"), error("NOVALUES option can only be used in HSCAN")),
]  # fmt: skip
