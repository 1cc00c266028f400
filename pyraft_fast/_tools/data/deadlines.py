"""Reads deadlines from a running server, as milliseconds since the epoch.

A remaining time would not do: it is out of date when it reaches the cluster, and it differs in
every *round*, or pass of `import --follow` over the keys. An untouched key would look changed.
"""

import re
import time
from typing import Any, Final

from pyraft_fast._tools.data.source import ImportSource
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import CommandError, NoPerm, ReplyError

NEVER: Final = 0  # the key has no deadline
PERSISTENT, GONE = -1, -2  # replies of PTTL and PEXPIRETIME
ATTEMPTS: Final = 5
SKEW_MS_MAX: Final = 1000  # between source and cluster
HAS_DEADLINES: Final = re.compile(rb"(expires|subexpiry|volatile_items)=[1-9]")  # in INFO keyspace


class Deadlines:
    """Reads the deadlines of one source."""

    def __init__(self, source: ImportSource) -> None:
        self._source = source
        self._has_expiretime = True  # Redis 7.0 added it

    def read(self, keys: list[str]) -> list[Any]:
        """Return a deadline, NEVER, GONE or a ReplyError for each key."""
        if not keys:  # without replies, we cannot tell whether the source has PEXPIRETIME
            return []
        if self._has_expiretime:
            ends = self._source.ask_all([["PEXPIRETIME", key] for key in keys])
            self._has_expiretime = not all(isinstance(end, ReplyError) for end in ends)
        if not self._has_expiretime:
            ends = self._from_ttls(keys)
        return [NEVER if end == PERSISTENT else end for end in ends]

    def _from_ttls(self, keys: list[str]) -> list[Any]:
        """Work out the deadlines on a server that lacks PEXPIRETIME, by adding PTTL to TIME.

            command   TIME   PTTL a   TIME   PTTL b   TIME
            reply     1000   500      1000   700      1001

        Key a expires at 1500. Key b expires at 1700 or 1701, so we ask again, up to ATTEMPTS times.
        A deadline that is off by one would look like a change in the next round.

        If the source refuses TIME too, we use this host's clock. The deadlines then vary a little
        from round to round, and such keys may be sent again although they have not changed.
        """
        ends: dict[str, Any] = {}
        inexact = keys
        for _ in range(ATTEMPTS):
            asked, inexact = inexact, []
            commands = [command for key in asked for command in (["PTTL", key], ["TIME"])]
            local_ms = time.time_ns() // 1_000_000  # for a source that refuses TIME
            replies = self._source.ask_all([["TIME"], *commands])

            times = [_time_ms(reply) or local_ms for reply in replies[::2]]
            for at, (key, ttl) in enumerate(zip(asked, replies[1::2], strict=True)):
                expires = isinstance(ttl, int) and ttl >= 0
                ends[key] = times[at] + ttl if expires else ttl
                if expires and times[at] != times[at + 1]:
                    inexact.append(key)
            if not inexact:
                break
        return [ends[key] for key in keys]


def check_clocks(source: ImportSource, cluster: Client) -> None:
    """Raise CommandError if the source has deadlines, and the two clocks clearly disagree."""
    if not HAS_DEADLINES.search(source.ask("INFO", "keyspace")):
        return
    try:
        before = _time_ms(cluster.command("TIME"))
        (source_ms,) = map(_time_ms, source.ask_all([["TIME"]]))
        after = _time_ms(cluster.command("TIME"))
    except NoPerm:
        return

    if not source_ms or before - SKEW_MS_MAX <= source_ms <= after + SKEW_MS_MAX:
        return
    where, when = ("behind", "early") if source_ms < before else ("ahead of", "late")
    raise CommandError(
        f"the clock of {source.place} is {abs(source_ms - after) / 1000:.0f} s {where} the "
        f"cluster's, so imported keys would expire that much too {when}. Correct the clock first"
    )


def _time_ms(reply: Any) -> int:
    """Convert a reply of TIME to milliseconds. An error becomes 0."""
    return 0 if isinstance(reply, ReplyError) else int(reply[0]) * 1000 + int(reply[1]) // 1000
