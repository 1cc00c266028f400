"""Reads that would hold up other clients, such as DUMP of a long stream.

The handler runs as a normal read, copies what it needs and returns a future. It then builds the
answer in steps, while only its own client waits.
"""

from pyraft_fast._server.clients.program.calls import Call, CallQueue
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.rounds import ReadMode
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future


def in_steps(command: BoundCommand, read_level: ReadMode, calls: CallQueue) -> BoundCommand:
    """Wrap the read `command`, so that its handler may return a future.

    A connection cannot wait for a future among its pipelined reads. So the wrapper is neither a
    read nor a write: it runs alone, submits the real read as a `Call`, and blocks the connection on
    that call's future.
    """

    def read(node: Context, words: Words) -> object:
        return node.store.background_jobs.run_long_read(lambda: command.function(node, words))

    def begin(node: object, words: Words) -> Future:
        call = Call(words, command.target, Future(words))
        call.read_mode = read_level
        command.stats.calls += 1  # the wrapper's own statistics are not listed anywhere
        calls.resume(call, command.as_read(read))  # the gate has admitted it once already
        return call.future

    return BoundCommand(
        command.name,
        begin,
        command.failures,
        words_min=command.words_min,
        words_max=command.words_max,
    )
