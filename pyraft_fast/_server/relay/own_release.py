"""A worker's side of `succession`: what it knows about its release, and tells a dedicated node."""

from __future__ import annotations

from typing import Any

from pyraft_fast._server.relay import family


class OwnRelease:
    """This worker's release, through all owners of the node. Relay loop only."""

    def __init__(self) -> None:
        self.is_superseded = False  # a new process would import another release
        self._is_older = False  # than that of the current owner
        self._is_admitted: bool | None = None  # by that owner, once it has said so
        # Only uvicorn goes back to its old workers. gunicorn's are merely finishing their requests.
        self._may_abort_reload = family.must_start_quickly()

    def meet_owner(self) -> None:
        """The worker has connected to another process."""
        self._is_older = self.is_superseded
        self._is_admitted = None

    def note_admission(self, is_admitted: bool) -> None:
        self._is_admitted = is_admitted

    def answer(self, status: dict[str, Any], has_missed_node: bool) -> str:
        """The message with which to answer an owner's status, or ""."""
        if "is_superseded" not in status or self._is_admitted is None:
            return ""
        if not self._is_admitted:
            return "waiting" if has_missed_node or not self._may_abort_reload else ""
        self.is_superseded |= status["is_superseded"]
        return "superseded" if self._is_older and self._may_abort_reload else ""
