"""The serving process's `System`, which also accepts clients and forks for snapshots.

A node reaches clocks, random numbers and the disk through a `System`, so that the simulator can
replace them and run a whole cluster from one seed. `OS` is the real one.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyraft_fast._ipc.system import System
from pyraft_fast._server.clients.sockets.acceptor import ClientPort
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter


@dataclass(frozen=True)
class ServingSystem(System):
    """Adds the two classes that need real sockets and real processes."""

    make_client_port: Callable[..., ClientPort] = ClientPort
    make_snapshot_writer: Callable[..., SnapshotWriter] = SnapshotWriter


OS: Final = ServingSystem()
