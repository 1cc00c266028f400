"""Applies the log entries `ENTRY verb arguments`. Those that move slots are in `moves`."""

from typing import Any, Final

from pyraft_fast._native._entry import unpackb
from pyraft_fast._server.groups import shared
from pyraft_fast._server.groups.codec import decode, invoke
from pyraft_fast._server.groups.moves import Moves
from pyraft_fast._server.groups.router import Router
from pyraft_fast._server.groups.shared import SharedState
from pyraft_fast._server.groups.slots import ALL, Slots
from pyraft_fast._server.groups.state import FIRST, Claim, Directory, Listing, Number, State
from pyraft_fast._store.script_limits import base_steps
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, ConfigError, TryAgain

BEGIN, END, PUBLISH = "begin", "end", "publish"
SENDERS_MAX: Final = 4096  # nodes whose last batch of messages is remembered


def apply_entry(router: Router, node: Context, words: Words) -> Any:
    """The handler of all entries about groups."""
    _, verb, arguments = words
    if verb == PUBLISH:
        return _publish(router, *decode(arguments, tuple[str, int, bytes]))
    if verb == BEGIN:
        return _begin(router, *decode(arguments, tuple[int, int, Listing]))
    if router.state is None:
        raise TryAgain("this node is not in a group yet")
    if verb == END:
        check_end(router.state)
        return router.ungroup()
    result = invoke(GroupEntries(node, router.state), verb, arguments)
    router.save(router.state)
    return result


def _begin(router: Router, number: int, count: int, listing: Listing) -> None:
    """Become a group. Group 0 starts with every slot, and the others start with nothing."""
    if router.state is not None:
        return
    state, store = State(number, listing.token), router.store
    if number == FIRST:
        state.directory = Directory(1, {FIRST: listing})
        state.owned, state.claims = ALL, [Claim(1, FIRST, ALL)]
        state.shares = {other: Slots.share(other, count) for other in range(1, count)}
    elif store.databases.count_keys() or store.libraries.known:
        raise ConfigError(f"a cluster that has data can only become group 0, not group {number}")
    router.save(state)


def check_end(state: State) -> None:
    """Raise CommandError unless the cluster can do without groups."""
    if others := sorted(state.directory.groups.keys() - {FIRST}):
        flags = " ".join(f"--remove {number}" for number in others)
        raise CommandError(f"there are other groups; first run pyraft-fast rebalance {flags}")
    if state.unfinished or state.stale or state.owned != ALL:
        raise CommandError("not all slots have arrived in group 0 yet")


def _publish(router: Router, sender: str, serial: int, messages: bytes) -> None:
    """Deliver another group's messages. They are not data, so `forwarded` is in no snapshot."""
    forwarded = router.forwarded
    last = forwarded.pop(sender, 0)
    forwarded[sender] = max(last, serial)
    if len(forwarded) > SENDERS_MAX:
        del forwarded[next(iter(forwarded))]
    if serial > last:
        for channel, text in unpackb(messages):
            router.store.channels.publish(channel, text)


class GroupEntries(Moves):
    """The entries of one group. Only group 0 has those that raise the directory's version."""

    def __init__(self, node: Context, state: State) -> None:
        super().__init__(node.store, state)
        self._node = node

    def do_adopt(self, encoded: bytes) -> None:
        """Take over the shared state. The first time, this makes the group part of the cluster."""
        newer = decode(encoded, SharedState)
        steps = newer.script_steps or base_steps(self.store.databases)
        if newer.directory.version > self.state.directory.version:
            shared.adopt(self._node, newer.content)
            self.state.directory = newer.directory
            self.state.claims = self.state.claims or [Claim(1, FIRST, ALL)]
        if newer.directory.version == self.state.directory.version and self.state.number != FIRST:
            shared.adopt_script_steps(self._node, steps)

    def do_register(self, number: Number, listing: Listing, is_new: bool) -> None:
        """Add a group to the directory, or update its members."""
        directory = self.state.directory
        known = directory.groups.get(number, listing if is_new else None)
        if known is None or known.token != listing.token:
            raise CommandError(
                f"the cluster knows another group {number}; start that group with its files, "
                "choose an unused number, or remove it with CLUSTER FORGET if it has no slots"
            )
        directory.groups[number] = Listing(known.token, listing.members, known.is_leaving)
        directory.version += 1

    def do_unregister(self, token: str, is_final: bool) -> None:
        """Mark a group as leaving, or remove it."""
        directory = self.state.directory
        for number, listing in list(directory.groups.items()):
            if listing.token == token:
                listing.is_leaving = True
                self.state.shares.pop(number, None)
                if is_final:
                    del directory.groups[number]
        directory.version += 1

    def do_change(self, words: bytes, closes: bool) -> object:
        """Change users, functions or settings."""
        result = shared.change(self._node, unpackb(words))
        if closes:
            shared.close(self.store)
        self.state.directory.version += 1
        return result

    def do_close(self) -> None:
        """Stored logs have this entry, which no node writes."""
        shared.close(self.store)
        self.state.directory.version += 1
