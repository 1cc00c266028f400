"""The parts that `node` builds from a member's recovered files."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from pyraft_fast._consensus.clock import ClusterClock
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.log.writer import LogWriter
from pyraft_fast._consensus.parent import ParentPipe
from pyraft_fast._consensus.publisher import Publisher
from pyraft_fast._consensus.snapshots.history_keeper import HistoryKeeper
from pyraft_fast._consensus.snapshots.newest import NewestSnapshot
from pyraft_fast._consensus.transport.identity import PeerHost
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._consensus.transport.server import PeerServer
from pyraft_fast._ipc.system import System
from pyraft_fast._native._mailbox import Mailbox
from pyraft_fast._raft.raft import Raft


class MemberParts(NamedTuple):
    """The parts of a running member, which the driver and the owners of its files work on."""

    raft: Raft
    clock: ClusterClock
    system: System

    # The serving process
    serving: ParentPipe
    mailbox: Mailbox
    wake_serving: Callable[[], None]
    publisher: Publisher

    # The other nodes
    host: PeerHost
    links: PeerLinks
    server: PeerServer

    # The files
    folder: str
    wal: Wal
    writer: LogWriter
    newest_snapshot: NewestSnapshot
    history: HistoryKeeper
    pool: ThreadPoolExecutor  # the one thread that moves and retires snapshots
