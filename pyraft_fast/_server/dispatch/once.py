"""Builds the dispatch table's entry for `RAFT.ONCE session number deadline command ...`.

RAFT.ONCE makes a write safe to retry (`_commands.data.once`). Other commands have fixed properties,
but this one must borrow them, call by call, from the write inside it: its permissions, the size of
its reply, and whether it blocks. `RAFT.ONCE ... BLPOP q 0` waits, and `RAFT.ONCE ... INCR n` does
not.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.once import again, not_wrappable
from pyraft_fast._commands.envelope import ONCE, inner_command, inner_length, inner_name
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._server.dispatch.bound_command import BoundCommand, Hooks, fail
from pyraft_fast._server.dispatch.interfaces import BlockedClients
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words


class CommandFinder(Protocol):
    """The part of `DispatchTable` that this module needs."""

    waits: BlockedClients
    for_calls: dict[str, BoundCommand]  # what `find_at` has found for target 0

    def find_at(self, target: int, name: object) -> BoundCommand | None:
        """Look up the command of a new call."""


def find_call(dispatch_table: CommandFinder, target: int, name: object) -> BoundCommand | None:
    """`find_at`, which is interpreted, and so is called only if its cache lacks the name."""
    command = dispatch_table.for_calls.get(name) if not target and type(name) is str else None
    return dispatch_table.find_at(target, name) if command is None else command


def bind_once(
    dispatch_table: CommandFinder,
    store: Store,
    target: int,
    bind: Callable[[Hooks], BoundCommand],
    hooks: Hooks,
) -> BoundCommand:
    """Return the command that clients call. `bind` makes its write, once `hooks` are complete."""
    unknown = BoundCommand(ONCE, fail, {})

    def unwrap(words: Words) -> tuple[BoundCommand | None, Words]:
        """Return the inner command, or None if unknown, and its words. Raises for a non-write."""
        command = find_call(dispatch_table, target, inner_name(words))
        # A stand-in with a `refusal` has no `write` flag. We let it pass, so that the gate answers
        # with that refusal, such as TRYAGAIN, and does not call it a non-write.
        if (
            command is not None
            and command.name != ONCE
            and (command.whole.write or command.refusal is not None)
        ):
            return command.whole, inner_command(words)
        name = str(inner_name(words)).lower()
        # `find_at` does not see connection commands such as AUTH, but SPECS has all built-in names.
        # Those must be refused as non-writes, and not reported as unknown.
        if command is None and name not in SPECS:
            return None, inner_command(words)
        raise not_wrappable(name)

    def inside(words: Words) -> BoundCommand:
        """The inner command, or a stand-in without any properties if it is unknown."""
        return find_call(dispatch_table, target, inner_name(words)) or unknown

    def may_wait(words: Words) -> bool:
        """Whether the inner command is a blocking one, and blocks with these arguments."""
        command = inside(words)
        return (
            command is not command.whole
            and command.chosen_by(inner_command(words)) is not command.whole
        )

    def begin(node: object, words: Words) -> object:
        return dispatch_table.waits.begin(attempt, words, target)

    def noop_reply(node: Context, words: Words) -> object:
        """Return the answer of an attempt that would change nothing, or else NotImplemented.

        That is usually a `Wait`, which names the keys to wait for. `again` adapts it to the
        envelope, whose deadline has to outlast the wait.
        """
        noop = inside(words).whole.noop
        once = node.store.databases.once
        # If the session has used this number already, the call is a retry. It must get the stored
        # answer, whatever the data hold now, so it goes through the log.
        if noop is None or once.find(once.parse(words)) is not None:
            return NotImplemented
        answer = noop(node, inner_command(words))
        return again(answer, words, node.store.now_ms) if isinstance(answer, Wait) else answer

    def estimate_reply(node: object, words: Words) -> int:
        """The expected bytes of the reply. Calls below `estimate_words_min` words count as 0."""
        command = inside(words).whole
        if command.estimate_reply is None or inner_length(words) < command.estimate_words_min:
            return 0
        return command.estimate_reply(node, inner_command(words))

    def add_hash(words: list[Any]) -> None:
        """Add a hash of the write, which tells a retry from another write with the same number."""
        store.databases.once.add_hash(words)

    # `whole` runs the calls that cannot block. The gate uses its `unwrap` to judge the inner write,
    # and then calls its `prepare`.
    whole = bind(
        hooks._replace(
            estimate_reply=estimate_reply,
            unwrap=unwrap,
            find_inner=partial(find_call, dispatch_table, target),
            prepare=add_hash,
        )
    )
    attempt = whole.as_attempt(noop_reply)  # runs the calls that can block
    return whole.as_blocking(begin, may_wait)  # chooses between those two
