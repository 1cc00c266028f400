"""ACL LOG: this node's recent refusals, newest first."""

import time
from typing import Any, Final

from pyraft_fast._commands.acl.user import CHANNEL, COMMAND, KEY
from pyraft_fast.protocol.replies import Map

DENIALS_MAX: Final = 128
TOGETHER_SECONDS: Final = 60.0  # identical refusals within this time share an entry
NAME_CHARS_MAX: Final = 1024
PASSWORD: Final = 0  # a reason in addition to those in `Denial.about`
REASONS: Final = {PASSWORD: "auth", COMMAND: "command", KEY: "key", CHANNEL: "channel"}
TOPLEVEL, MULTI, SCRIPT, HANDLER = "toplevel", "multi", "lua", "handler"  # where it happened


class DenialEntry:
    """The same refusal, once or several times."""

    __slots__ = ("at", "client", "count", "what")

    def __init__(self, what: tuple[int, str, str, str], client: str, at: float) -> None:
        self.what = what
        self.client = client
        self.at = at
        self.count = 1


class Denials:
    """One node's ACL log. Loop thread only."""

    def __init__(self) -> None:
        self._entries: list[DenialEntry] = []

    def record(self, about: int, where: str, name: str, user: str, client: str) -> None:
        """Record a refusal."""
        what, now = (about, where, name[:NAME_CHARS_MAX], user[:NAME_CHARS_MAX]), time.monotonic()
        for entry in self._entries:
            if entry.what == what and now - entry.at <= TOGETHER_SECONDS:
                self._entries.remove(entry)
                entry.count += 1
                entry.client, entry.at = client, now
                break
        else:
            entry = DenialEntry(what, client, now)
        self._entries.insert(0, entry)
        del self._entries[DENIALS_MAX:]

    def clear(self) -> None:
        """ACL LOG RESET."""
        self._entries.clear()

    def show(self, count: int) -> list[Map]:
        """Return the newest `count` entries."""
        now = time.monotonic()
        return [_shown(entry, now) for entry in self._entries[: max(count, 0)]]


def _shown(entry: DenialEntry, now: float) -> Map:
    about, where, name, user = entry.what
    fields: dict[str, Any] = {
        "count": entry.count,
        "reason": REASONS[about],
        "context": where,
        "object": name,
        "username": user,
        "age-seconds": round(now - entry.at, 3),
        "client-info": entry.client,
    }
    return Map(fields)
