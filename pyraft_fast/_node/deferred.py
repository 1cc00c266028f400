"""A node whose flags are not known yet, so that tools and tests can import its application."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast.node import RaftNode

PLACEHOLDER: Final = ("unknown", "127.0.0.1:5010")


class DeferredNode(RaftNode):
    """Takes its settings from the node that `build` returns, each time that it starts.

    Until then it can be given handlers and routes like any other node.
    """

    def __init__(self, build: Callable[[], RaftNode], **settings: Any) -> None:
        super().__init__(*PLACEHOLDER, **settings)
        self._build = build

    def start(self) -> None:
        """See `Lifecycle.start`. Raises ConfigError if the flags are still missing."""
        if self.shutdown_flag:
            self._stopped.wait()
        if self._stopped.is_set():
            model = self._build()
            for name in ("settings", "args", "nid", "addr", "ip", "port", "ensemble"):
                setattr(self, name, getattr(model, name))
            self.engine.configure(self.settings)
        super().start()
