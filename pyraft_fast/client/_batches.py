"""Pipelines many commands in one round trip, for tools that copy data.

`Client.command` waits for each reply, which is too slow for millions of keys. A batch sends its
commands together and without sessions, and then sends those again that may not have run.
"""

import time
from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast._calling.failures import failure_of
from pyraft_fast._calling.operation import READ
from pyraft_fast.client._groups import guess_slot
from pyraft_fast.client._rules import COMMANDS, ClusterOperation, ClusterState, encode_checked
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import SURELY_NOT, Moved, RaftException, ReplyError, Uncertain

# After these, a command has not run, or may not have.
RETRIED_ERRORS: Final = (*SURELY_NOT, Moved, Uncertain)


class Batches(Client):
    """A client whose `batch` may run each command more than once.

    Use it only for idempotent commands, such as RESTORE with REPLACE. A command's first
    argument, if it has one, must be its key. The commands of a batch must not depend on each
    other, since one that is sent again runs after those that followed it.
    """

    def batch(self, commands: Sequence[Sequence[Any]]) -> list[Any]:
        """Run one or more commands of the same name, and return their replies in the same order.

        A final error, such as WRONGTYPE, is returned as an exception in the list. Raises
        RaftException if some commands did not run in time, or if no member accepts the client.
        """
        answers: list[Any] = [None] * len(commands)
        pending = list(range(len(commands)))

        # This operation is never sent. It only keeps the timeout, the backoff and the choice of a
        # member for the whole batch. It is a READ because the commands are safe to repeat.
        # Its only word is their name, for error messages.
        operation = ClusterOperation(
            self._cluster, commands[0][:1], READ, time.monotonic(), self.timeout
        )
        while pending:
            group, chosen = self._next_group(commands, pending, operation)
            operation.member = group.current
            failure: BaseException | None = None
            try:
                replies = self._exchange(group, [commands[at] for at in chosen], operation)
            except (OSError, RaftException) as error:
                failure = error
            else:
                done = set()
                for at, reply in zip(chosen, replies, strict=True):
                    answer = self._answer_in(reply, operation)
                    if isinstance(answer, RETRIED_ERRORS):
                        failure = answer
                    else:
                        answers[at] = answer
                        done.add(at)
                pending = [at for at in pending if at not in done]

            if failure is not None:
                time.sleep(operation.pause_after(failure, time.monotonic()))
        return answers

    def _answer_in(self, reply: Any, operation: ClusterOperation) -> Any:
        """Return a reply, or the exception for an error reply. A MOVED also corrects the map."""
        if not isinstance(reply, ReplyError):
            return reply
        error = failure_of(reply, self._cluster.failures)
        if isinstance(error, Moved):
            operation.redirected(error)
        return error

    def _next_group(
        self, commands: Sequence[Sequence[Any]], pending: list[int], operation: ClusterOperation
    ) -> tuple[ClusterState, list[int]]:
        """Return the first pending command's group, and the positions of that group's commands."""
        group_map = self._cluster.map
        if not group_map.is_sharded:
            return operation.route(), pending

        operation.slot = guess_slot(commands[pending[0]], 1)  # 1 is the key's position
        group = operation.route()

        # The map says which group owns each slot. `group_of` uses a command's name only to refuse
        # some commands without keys, so we pass none. If the map must be fetched first, both the
        # owner and `group.number` are None. The handshake then fetches it and raises TryAgain, so
        # nothing is sent yet.
        owners = {at: group_map.group_of("", guess_slot(commands[at], 1)) for at in pending}
        return group, [at for at in pending if owners[at] == group.number]

    def _exchange(
        self, group: ClusterState, commands: Sequence[Sequence[Any]], operation: ClusterOperation
    ) -> list[Any]:
        """Send commands to the group's current member in one pipeline, and return their replies."""
        connection = self._get_connection((group, COMMANDS), operation.left(time.monotonic()))
        try:
            connection.set_timeout(min(self.silence, operation.left(time.monotonic())))
            connection.send(b"".join(map(encode_checked, commands)))
            replies = connection.receive(len(commands))
        except BaseException:
            self._drop(connection)  # its next user would get the replies that we have not read
            raise
        self._idle[group, COMMANDS].append(connection)
        return replies
