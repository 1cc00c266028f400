"""Tells the user which group a tool is waiting for.

A client retries in silence while a group is down, so a long backup or import would just seem to
hang. The other groups know which one is down, and a background thread asks them once a second.
"""

import contextlib
import threading
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast.client._threads import Client
from pyraft_fast.errors import ClusterDown, RaftException, TryAgain, Uncertain

POLL_SECONDS: Final = 1.0
ANSWER_SECONDS: Final = 2.0


class Outages:
    """A context manager that watches the groups, and calls `warn` from its thread for each outage.

    If the block fails because the cluster is unavailable, the error names the groups that are down.
    For a cluster without groups, the thread ends at its first answer.
    """

    def __init__(self, members: str, options: dict[str, Any], warn: Callable[[str], None]) -> None:
        self._members, self._options, self._warn = members, options, warn
        self._down: dict[int, str] = {}  # a message for each group that is down
        self._is_over = threading.Event()

    def __enter__(self) -> None:
        threading.Thread(target=self._watch, name="outages", daemon=True).start()

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._is_over.set()
        if self._down and isinstance(error, (ClusterDown, TryAgain, Uncertain)):
            raise type(error)(f"gave up: {'; '.join(self._down.values())}") from error

    def _watch(self) -> None:
        # Ask the groups in turn, since the one that we ask may be down itself. We guess their
        # numbers until an answer lists them.
        asked = [0, 1]
        while not self._is_over.wait(POLL_SECONDS):
            with contextlib.suppress(RaftException):
                asked.append(asked.pop(0))
                options = {**self._options, "group": asked[-1], "timeout": ANSWER_SECONDS}
                with Client(self._members, **options) as client:
                    if not client.groups():
                        return
                    groups = client.command("RAFT.GROUPS")
                if [group["group"] for group in groups] != sorted(asked):
                    asked = [group["group"] for group in groups]
                self._update(groups)

    def _update(self, groups: list[dict[str, Any]]) -> None:
        """Remember which groups are down in a reply of RAFT.GROUPS, and warn of the new ones."""
        members = {group["group"]: group["addresses"] for group in groups if not group["is_up"]}
        down = {
            group: f"group {group} ({', '.join(addresses)}) has no leader or cannot be reached"
            for group, addresses in members.items()
        }
        for group in sorted(down.keys() - self._down.keys()):
            if not self._is_over.is_set():
                self._warn(f"{down[group]}; waiting for it")
        self._down = down
