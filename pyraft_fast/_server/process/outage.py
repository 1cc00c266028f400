"""Reacts when a node has had no leader for longer than an ordinary election takes.

The node first warns. Later it sends away the clients that wait for jobs or messages: the other
nodes may be going on without it, and those clients would never find out.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.host import Host

ELECTIONS: Final = 3  # timeouts without a leader before we warn
REPEAT_SECONDS: Final = 60.0
SEND_AWAY_SECONDS: Final = 10.0  # after the warning, and then again for clients that came back


class Outage:
    """Tracks how long a node that once had a leader has been without one. Loop thread only."""

    def __init__(self, host: Host, settings: Settings, send_away: Callable[[], None]) -> None:
        self._host = host
        self._send_away = send_away
        self._send_away_at = 0.0
        self._patience_seconds = ELECTIONS * settings.election_ms[1] / 1000
        self._has_served = False
        self._since: float | None = None
        self._warned_at: float | None = None

    def check(self, is_serving: bool, now: float, peers: Sequence[dict[str, Any]] = ()) -> None:
        """Warn or send clients away if it is time. Call it on role changes, and every second.

        `peers` comes from the status of consensus, and only adds detail to the warning.
        """
        if is_serving:
            if self._since is not None and self._warned_at is not None:
                self._host.log_info(f"the majority is back after {now - self._since:.0f} s")
            self._has_served, self._since, self._warned_at = True, None, None
        elif self._since is None:
            self._since = now if self._has_served else None
            self._send_away_at = now + self._patience_seconds + SEND_AWAY_SECONDS
        elif now - self._since >= self._patience_seconds:
            self._warn(now - self._since, now, peers)
            if now >= self._send_away_at:
                self._send_away_at = now + SEND_AWAY_SECONDS
                self._send_away()

    def _warn(self, seconds: float, now: float, peers: Sequence[dict[str, Any]]) -> None:
        if self._warned_at is None or now - self._warned_at >= REPEAT_SECONDS:
            self._warned_at = now
            self._host.log_warn(
                f"no leader for {seconds:.0f} s: this node cannot reach a majority, and refuses "
                "reads and writes until it can; check the other nodes and the network"
                + "".join(map(_contact, peers))
            )


def _contact(peer: dict[str, Any]) -> str:
    """Describe a peer for the warning, with the time since we last heard from it.

    An open link alone proves nothing, since it may lead to a proxy that hangs.
    """
    silent_ms = peer["contact_ms"]
    heard = "never heard" if silent_ms < 0 else f"last heard {silent_ms / 1000:.1f} s ago"
    return f"; node {peer['nid']} at {peer['addr']}: {heard}" + ", no link" * (not peer["up"])
