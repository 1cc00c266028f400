"""Tells the user which group a tool is waiting for."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast.client._threads import Client
from pyraft_fast.errors import ClusterDown, RaftException, TryAgain, Uncertain

POLL_SECONDS: Final = 1.0
ANSWER_SECONDS: Final = 2.0


class Outages:
    """While its block runs, looks at the groups in a thread, and passes each outage to `warn`.

    If the block gives up on the cluster, its error names the groups that are down.
    """

    def __init__(self, members: str, options: dict[str, Any], warn: Callable[[str], None]) -> None:
        self._members, self._options, self._warn = members, options, warn
        self._down: dict[int, str] = {}
        self._is_over = threading.Event()

    def __enter__(self) -> None:
        threading.Thread(target=self._watch, name="outages", daemon=True).start()

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._is_over.set()
        if self._down and isinstance(error, (ClusterDown, TryAgain, Uncertain)):
            raise type(error)(f"gave up: {'; '.join(self._down.values())}") from error

    def _watch(self) -> None:
        asked = [0, 1]  # any group can tell, unless it is down itself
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
                self._take(groups)

    def _take(self, groups: list[dict[str, Any]]) -> None:
        members = {group["group"]: group["addresses"] for group in groups if not group["is_up"]}
        down = {
            group: f"group {group} ({', '.join(addresses)}) has no leader or cannot be reached"
            for group, addresses in members.items()
        }
        for group in sorted(down.keys() - self._down.keys()):
            if not self._is_over.is_set():
                self._warn(f"{down[group]}; waiting for it")
        self._down = down
