"""The requester of a system command, for which no client waits."""

from collections.abc import Callable

from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast.errors import RaftException, Uncertain


class SystemRequester(Requester):
    """Calls `on_dropped` if its command was given up before it could be sent."""

    def __init__(self, on_dropped: Callable[[], None]) -> None:
        super().__init__()
        self._on_dropped = on_dropped

    def refuse(self, error: RaftException) -> None:
        super().refuse(error)
        if not isinstance(error, Uncertain):  # a sent command is resent until it is applied
            self._on_dropped()
