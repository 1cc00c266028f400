"""A worker's part in deciding which release a dedicated node runs; `succession` has the rest.

The owner sends its status several times a second. A worker may answer with one of two messages:

- `waiting`: our release is newer, so we were not admitted, and we need a successor now.
- `superseded`: our release is older than yours. If only such workers remain, the server has given
  up its reload, and one of them must take the node back.

The owner detects only newer releases, so an old worker has to remember that it is old:

    owner A, release 1   meets a worker of release 2, and reports `is_superseded`. We note that.
    owner B, release 2   replaces A, and admits us. We answer its status with `superseded`.
"""

from typing import Any

from pyraft_fast._server.shared_node import family


class OwnRelease:
    """Remembers how this worker's release compares, from one owner to the next. Relay loop only."""

    def __init__(self) -> None:
        self.is_superseded = False  # a new process would import another release
        self._is_older = False  # we were superseded before we met the current owner
        self._is_admitted: bool | None = None  # None until that owner has answered our hello
        # True if this may be a worker of uvicorn. Only that server gives up a reload and goes back
        # to its old workers. gunicorn's old workers are merely finishing their requests.
        self._may_abort_reload = family.must_start_quickly()

    def meet_owner(self) -> None:
        self._is_older = self.is_superseded
        self._is_admitted = None

    def note_admission(self, is_admitted: bool) -> None:
        self._is_admitted = is_admitted

    def answer(self, status: dict[str, Any], has_missed_node: bool) -> str:
        """Take note of an owner's status, and return the message to answer it with, or "".

        `has_missed_node` says that one of this worker's calls has found the node not ready.
        """
        # Only a dedicated process has successors, and so reports this field.
        if "is_superseded" not in status or self._is_admitted is None:
            return ""

        # If the reload may yet be given up, do not force a replacement until a call needs it.
        if not self._is_admitted:
            return "waiting" if has_missed_node or not self._may_abort_reload else ""

        self.is_superseded |= status["is_superseded"]
        return "superseded" if self._is_older and self._may_abort_reload else ""
