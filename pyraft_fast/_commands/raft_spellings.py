"""`RAFT X` and `RAFT.X` mean the same, since nobody can remember which command has the dot.

Each command has one real name. A sender's other spelling is replaced before the gate sees it, so
permissions, statistics and the log know only that name.

Some have one spelling. `RAFT.SHUTDOWN` is the log entry that stops all nodes, not `RAFT SHUTDOWN`.
And the commands that carry another one, such as `RAFT.ONCE`, are recognized by their first word.
"""

from typing import Any, Final

from pyraft_fast._store.words import Words

WITH_SPACE: Final = frozenset({"help", "info", "log", "node", "snapshot", "transfer"})
WITH_DOT: Final = frozenset(
    {
        "accept", "backup", "clock", "end", "entries", "evict", "groups", "purge", "repair",
        "state", "timer", "timers", "upgrade", "versions",
    }
)  # fmt: skip


def respelled(words: Words) -> list[Any] | None:
    """The words with the command's real name, or None unless they have its other spelling."""
    if not words or not isinstance(words[0], str):
        return None
    first, dot, rest = words[0].lower().partition(".")
    if first != "raft":
        return None
    if dot:
        return ["raft", rest, *words[1:]] if rest in WITH_SPACE else None
    second = str(words[1]).lower() if len(words) > 1 else ""
    return [f"raft.{second}", *words[2:]] if second in WITH_DOT else None
