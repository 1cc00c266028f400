"""A node whose flags are not known yet, so that tools and tests can import its application.

A web application usually makes its node at import, from flags such as its id and address, which it
finds in the environment.

A test run or a management command imports the same module without those flags. It gets this node,
with a placeholder for its id and address. The missing flags are an error only if it is started.
"""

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
        """Read the settings, and start serving. Raises ConfigError if flags are still missing."""
        if self.shutdown_flag:
            self._stopped.wait()  # the previous shutdown is still in progress
        if self._stopped.is_set():  # a running node keeps its settings
            # The program already refers to this object, so we copy from the new node and drop it.
            # `args` are the parsed flags, and `ensemble` is pyraft's name for the other members.
            model = self._build()
            for name in ("settings", "args", "nid", "addr", "ip", "port", "ensemble"):
                setattr(self, name, getattr(model, name))
            self.engine.configure(self.settings)
        super().start()
