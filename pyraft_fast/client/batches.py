"""Many commands in one round trip, for tools that copy data."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from pyraft_fast.client.failures import failure_of
from pyraft_fast.client.rules import READ, Errand, encode_checked
from pyraft_fast.client.threads import Client
from pyraft_fast.errors import SURELY_NOT, RaftException, ReplyError, Uncertain


class Batches(Client):
    """A client whose `batch` may run each command more than once.

    Use it only for idempotent commands, such as RESTORE with REPLACE.
    """

    def batch(self, commands: Sequence[Sequence[Any]]) -> list[Any]:
        """Run commands of one kind and return their replies, including error replies.

        Raises RaftException if some did not run in time, or if no member accepts the client.
        """
        answers: list[Any] = [None] * len(commands)
        left = list(range(len(commands)))
        errand = Errand(self._cluster, commands[0][:1], READ, time.monotonic(), self.timeout)
        while left:
            member = self._cluster.current
            failure: BaseException | None = None
            try:
                replies = self._exchange([commands[at] for at in left], errand)
            except (OSError, RaftException) as error:
                failure = error
            else:
                again = []
                for at, reply in zip(left, replies, strict=True):
                    answers[at] = reply
                    if isinstance(reply, ReplyError):
                        answers[at] = said = failure_of(reply, self._cluster.failures)
                        if isinstance(said, (*SURELY_NOT, Uncertain)):
                            failure = said
                            again.append(at)
                left = again
            if failure is not None:
                time.sleep(errand.refused(failure, member, time.monotonic()))
        return answers

    def _exchange(self, commands: Sequence[Sequence[Any]], errand: Errand) -> list[Any]:
        line = self._line(errand.left(time.monotonic()))
        try:
            line.limit(min(self.silence, errand.left(time.monotonic())))
            line.send(b"".join(map(encode_checked, commands)))
            replies = line.receive(len(commands))
        except BaseException:
            self._drop(line)
            raise
        self._free.append(line)
        return replies
