"""Redis parameters that tools read or set, but that are not settings of a node.

Some describe fixed behaviour of this node, and accept no other value. The others tune Redis'
internals, such as the encoding of small hashes. They affect no reply, so we only store them and
show them again.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from pyraft_fast._commands.acl.denials import DENIALS_MAX
from pyraft_fast._config.settings import memory, redis_choice
from pyraft_fast._store.words import INT64_MAX, integer
from pyraft_fast.errors import CommandError, ConfigError

# These parsers accept what Redis accepts and use its error messages. Each returns the text that
# CONFIG GET shows.


def _number(least: int, most: int = INT64_MAX) -> Callable[[str], str]:
    def read(text: str) -> str:
        try:
            value = integer(text)
        except CommandError:
            raise ConfigError("argument couldn't be parsed into an integer") from None
        if not least <= value <= most:
            raise ConfigError(f"argument must be between {least} and {most} inclusive")
        return text

    return read


read_script_steps: Final = _number(100_000, 10**12)


def _bytes(text: str) -> str:
    return str(memory(text))


def _yes_no(text: str) -> str:
    if text.lower() not in ("yes", "no"):
        raise ConfigError("argument must be 'yes' or 'no'")
    return text.lower()


class ConfigParameter(NamedTuple):
    """A Redis parameter. If it has a `reason`, its value is fixed."""

    value: str
    read: Callable[[str], str]
    reason: str = ""


_OURS: Final = "every node takes writes"
PARAMETERS: Final[dict[str, ConfigParameter]] = {
    "appendonly": ConfigParameter(
        "yes", _yes_no, "every write is in the log before it is acknowledged"
    ),
    "save": ConfigParameter("", str, "snapshots follow the length of the log; see raft-log-max"),
    "replica-read-only": ConfigParameter("no", _yes_no, _OURS),
    "cluster-enabled": ConfigParameter("no", _yes_no, "see --groups"),
    "acl-pubsub-default": ConfigParameter(
        "resetchannels", redis_choice("resetchannels"), "this is fixed"
    ),
    "acllog-max-len": ConfigParameter(str(DENIALS_MAX), _number(0), "this limit is fixed"),
    "hash-max-listpack-entries": ConfigParameter("512", _number(0)),
    "hash-max-listpack-value": ConfigParameter("64", _bytes),
    "zset-max-listpack-entries": ConfigParameter("128", _number(0)),
    "zset-max-listpack-value": ConfigParameter("64", _bytes),
    "set-max-intset-entries": ConfigParameter("512", _number(0)),
    "set-max-listpack-entries": ConfigParameter("128", _number(0)),
    "set-max-listpack-value": ConfigParameter("64", _number(0)),
    "list-max-listpack-size": ConfigParameter("-2", _number(-(2**31), 2**31 - 1)),
    "list-compress-depth": ConfigParameter("0", _number(0, 2**31 - 1)),
    "stream-node-max-bytes": ConfigParameter("4096", _bytes),
    "stream-node-max-entries": ConfigParameter("100", _number(0)),
    "hll-sparse-max-bytes": ConfigParameter("3000", _bytes),
    "activerehashing": ConfigParameter("yes", _yes_no),
    "activedefrag": ConfigParameter("no", _yes_no),
    "hz": ConfigParameter("10", _number(0, 2**31 - 1)),
    "dynamic-hz": ConfigParameter("yes", _yes_no),
    "lazyfree-lazy-eviction": ConfigParameter("no", _yes_no),
    "lazyfree-lazy-expire": ConfigParameter("no", _yes_no),
    "lazyfree-lazy-server-del": ConfigParameter("no", _yes_no),
    "lazyfree-lazy-user-del": ConfigParameter("no", _yes_no),
    "lazyfree-lazy-user-flush": ConfigParameter("no", _yes_no),
    "rdbcompression": ConfigParameter("yes", _yes_no),
    "no-appendfsync-on-rewrite": ConfigParameter("no", _yes_no),
    "auto-aof-rewrite-percentage": ConfigParameter("100", _number(0, 2**31 - 1)),
    "auto-aof-rewrite-min-size": ConfigParameter("67108864", _bytes),
}
# Older names for the same parameters.
ALIASES: Final = {
    "slave-read-only": "replica-read-only",
    "hash-max-ziplist-entries": "hash-max-listpack-entries",
    "hash-max-ziplist-value": "hash-max-listpack-value",
    "zset-max-ziplist-entries": "zset-max-listpack-entries",
    "zset-max-ziplist-value": "zset-max-listpack-value",
    "list-max-ziplist-size": "list-max-listpack-size",
}
