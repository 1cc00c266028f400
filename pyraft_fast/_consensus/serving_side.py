"""Takes in the batches of the serving process.

A batch keeps growing in the mailbox until it is taken. The driver takes it as late as possible, so
that the cost per batch is spread over more commands.
"""

from collections.abc import Callable

from pyraft_fast._consensus.transport.proposals import Proposal, new_proposal
from pyraft_fast._native._mailbox import Mailbox


class BatchIntake:
    """Proposes the batches in the mailbox on behalf of `incarnation`."""

    def __init__(
        self, mailbox: Mailbox, incarnation: int, propose: Callable[[Proposal], None]
    ) -> None:
        self._mailbox = mailbox
        self._incarnation = incarnation
        self._propose = propose

    def take(self) -> None:
        """Propose batches until the mailbox is empty."""
        mailbox = self._mailbox
        while (payload := mailbox.take()) is not None:
            self._offer(mailbox.start, mailbox.number, mailbox.count, payload)

    def propose(self, start: int, number: int, count: int, payload: bytes) -> None:
        """Propose a batch from the pipe, after any older ones in the mailbox."""
        self.take()
        self._offer(start, number, count, payload)

    def pass_on(self, proposal: Proposal) -> None:
        """The same for a batch of any node, on its way to or from the write pipeline."""
        self.take()
        self._propose(proposal)

    def _offer(self, start: int, number: int, count: int, payload: bytes) -> None:
        self._propose(new_proposal(self._incarnation, start, number, count, payload))
