"""Whether a replica is starting, running or stopping.

Any part of a replica may find a fatal error, and all others must then stop at once. So they share
this one object, and look at it before they apply, answer or save anything.
"""

from pyraft_fast._server.consensus import Consensus
from pyraft_fast._server.host import Host
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future


class ReplicaState:
    """Whether a replica runs, and whether its data can be trusted. Any thread may read it.

    `is_stopping`, `has_failed` and `is_halted` are final. After either of the last two, nothing is
    applied, answered or saved.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self.started = Future(("start",))
        self.consensus: Consensus | None = None  # while that process runs
        self.is_stopping = False
        self.has_failed = False  # the node is stopping with an error
        self.is_halted = False  # its data differ from the others', and it is going to stop
        self.is_loading = False  # a snapshot is being loaded
        self.is_inside_entry = False  # it stands still with part of an entry applied

    def is_sound(self) -> bool:
        """Whether no error is stopping the node."""
        return not (self.has_failed or self.is_halted)

    def is_whole(self) -> bool:
        """Whether the data are complete and correct as of some entry."""
        return self.is_sound() and not self.is_loading

    def is_partial(self) -> bool:
        """Whether the data hold only part of a snapshot or of an entry."""
        return self.is_loading or self.is_inside_entry

    def is_ending(self) -> bool:
        """Whether no more commands are taken."""
        return self.is_stopping or not self.is_sound()

    def attach_consensus(self, consensus: Consensus) -> None:
        self.consensus = consensus

    def detach_consensus(self) -> Consensus | None:
        """Return the consensus process, if any, and let no part use it from now on."""
        consensus, self.consensus = self.consensus, None
        return consensus

    def begin_load(self) -> None:
        self.is_loading = True

    def end_load(self) -> None:
        self.is_loading = False

    def set_inside_entry(self, is_inside: bool) -> None:
        self.is_inside_entry = is_inside

    def halt(self) -> None:
        self.is_halted = True

    def begin_stop(self) -> None:
        """Take no more commands, because the node shuts down."""
        self.is_stopping = True

    def fail(self, text: str, status: int) -> None:
        """Stop the node with an error. Only the first call counts."""
        if self.has_failed:
            return
        self.has_failed = True
        self._host.command_gate.set_loading(True)
        if self.is_stopping:  # it stops anyway, but must apply and save nothing more
            self._host.log_error(text)
        elif not self.started.done():
            self.started.set(RaftException(text))
        else:
            self._host.fail(text, status)
