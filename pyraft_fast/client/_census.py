"""Asks a client's other addresses when one handshake cannot tell if its node is the right one.

Suppose a node names another cluster than the client's. Either that one address is wrong, or the
whole cluster was replaced by a restore. To find out, we take a *census*: we ask all addresses for
the identity of their node. The rules in `_binding` then decide from the answers.

Everything here blocks, so the asyncio client calls it in a thread.
"""

import contextlib
import queue
import threading
import time
from collections.abc import Collection, Sequence
from typing import Any, Final, cast

from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import encode_command
from pyraft_fast.client._binding import IDENTIFY, Census, KnownCluster, NodeIdentity, majority
from pyraft_fast.client._rules import ClusterState, is_login_refused
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import ReplyError, TryAgain

# How long to wait for silent addresses, if those that have answered are no majority.
START_SECONDS: Final = 0.5  # when a new client chooses its cluster
ANSWER_SECONDS: Final = 2.0  # when a client may have to leave its cluster


def investigate(state: ClusterState, member: Address, replies: Sequence[Any]) -> KnownCluster:
    """Decide whether to use `member`, after `ClusterState.recognize` could not tell.

    `replies` are those to its handshake. Returns the client's cluster, which this may have changed.
    Raises TryAgain if the client must skip the member, and OSError if that has stopped answering.
    """
    binding = state.binding
    known = state.known_addresses()

    # A refused login is normally final. But a node that has lost its files has lost the users too.
    # So the password only counts as wrong if no other member accepts it. A census has only nodes
    # that do. A new client never gets here: `recognize` lets its first refusal stand.
    if is_login_refused(replies):
        others = [address for address in known if address != member]
        census = take_census(state, others, {}, ANSWER_SECONDS)
        if any(map(binding.cluster.recognizes, census.values())):
            raise TryAgain("it refuses the login, which other members accept")
        return binding.cluster  # the caller goes on to raise the login's error

    node = cast(NodeIdentity, state.identity_in(replies))  # `recognize` has seen that it has one

    # A new client chooses its cluster now. Any other checks whether its cluster was replaced.
    if not binding.cluster.ids:
        # If the node's cluster has most of the given addresses as members, we need ask nobody else.
        asked = () if state.is_undisputed(member, node, replies) else state.given
        binding.begin(take_census(state, asked, {member: node}, START_SECONDS))
    elif not binding.cluster.recognizes(node):
        census = take_census(state, known, {member: node}, ANSWER_SECONDS)
        binding.reconsider(node, census, state.given, known)

    cluster = binding.cluster
    if not cluster.recognizes(node):
        binding.warn_of(member, node)
        raise TryAgain("it belongs to another cluster than this client")
    return cluster


def take_census(
    state: ClusterState, addresses: Collection[Address], answered: Census, seconds: float
) -> Census:
    """Ask the addresses in parallel, and return their answers together with those in `answered`.

    This waits up to `seconds`, but returns as soon as the remaining answers cannot matter.
    """
    own = state.binding.cluster
    census = dict(answered)
    answers: queue.SimpleQueue[tuple[Address, NodeIdentity | None]] = queue.SimpleQueue()

    def ask(address: Address) -> None:
        try:
            answers.put((address, identify(state, address)))
        except OSError, UnicodeError:  # the latter comes from a malformed host name
            answers.put((address, None))

    asked = [address for address in addresses if address not in census]
    for address in asked:
        try:
            threading.Thread(target=ask, args=[address], name="pyraft-census", daemon=True).start()
        except RuntimeError:  # a program that is exiting gets no more threads
            ask(address)

    deadline = time.monotonic() + seconds
    with contextlib.suppress(queue.Empty):
        for _ in asked:
            address, node = answers.get(timeout=max(0.0, deadline - time.monotonic()))
            if node is not None:
                census[address] = node

            # We may stop early if more than half of the addresses agree on a cluster, `leading`:
            #
            # - A new client takes that cluster.
            # - Any other client keeps waiting if `leading` is a foreign cluster, since its own may
            #   yet turn out to serve.
            # - If it is the client's own, a given address must have confirmed it. A client may
            #   follow its given addresses to a restored cluster, however many learned ones do not
            #   lead there.
            leading = majority(census, addresses)
            given_nodes = [census[given] for given in state.given if given in census]
            confirms_own_cluster = leading in own.ids and any(map(own.recognizes, given_nodes))
            if leading and (not own.ids or confirms_own_cluster):
                break
    return census


def identify(state: ClusterState, address: Address) -> NodeIdentity | None:
    """Ask one node for its identity, which works even without a leader. Raises OSError.

    Returns None if the node refuses the login, or has no cluster.
    """
    with contextlib.closing(ServerConnection(address, ANSWER_SECONDS, state.context)) as connection:
        connection.send(encode_command(state.login) + encode_command(IDENTIFY))
        login, reply = connection.receive(2)
    return None if isinstance(login, ReplyError) else NodeIdentity.from_hello(reply)
