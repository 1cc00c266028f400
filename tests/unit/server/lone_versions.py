"""`Versions` for a host that has no running node."""

from typing import Any
from unittest.mock import MagicMock

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import OS
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._server.upgrades.versions import Versions
from tests.sim.loop import HandLoop


def versions_of(host: Any, owner: Any = None, kind: type[Versions] = Versions) -> Versions:
    owner = owner or MagicMock(describe=lambda program: program)
    return kind(
        host, HandLoop(), Settings("1", "127.0.0.1:5010", {}), OS, ReplicaState(host), owner
    )
