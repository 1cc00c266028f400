"""Asks a client's addresses for their clusters, when a greeting leaves doubts; see `_binding`.

Everything here blocks, so the asyncio client calls it in a thread.
"""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from collections.abc import Collection, Sequence
from typing import Any, Final

from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import encode_command
from pyraft_fast.client._binding import IDENTIFY, Census, KnownCluster, NodeIdentity, majority
from pyraft_fast.client._rules import ClusterState, is_login_refused
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import NoPerm, ReplyError, TryAgain

# How long to wait for silent addresses, if those that have answered are no majority.
START_SECONDS: Final = 0.5
ANSWER_SECONDS: Final = 2.0


def investigate(state: ClusterState, member: Address, replies: Sequence[Any]) -> KnownCluster:
    """Decide on a greeting that `ClusterState.recognize` has left open.

    Returns the client's cluster, which may be a new one. Raises TryAgain if the client must skip
    the member, and OSError if that has stopped answering.
    """
    binding, known = state.binding, state.known_addresses()
    if is_login_refused(replies):  # a node that has lost its files has lost the users too
        others = [address for address in known if address != member]
        census = take_census(state, others, {}, ANSWER_SECONDS)
        if any(map(binding.cluster.recognizes, census.values())):
            raise TryAgain("it refuses the login, which other members accept")
        return binding.cluster
    node = state.identity_in(replies) or identify(state, member)
    if node is None:  # an earlier release, which cannot tell this user
        return binding.cluster
    if not binding.cluster.ids:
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
    """Ask the addresses that have not `answered` yet, all at once, until a majority agrees.

    A majority for another cluster is not enough, since the client's own may still serve. A
    majority for its own must include a given address, or a slow one would be taken for dead.
    """
    own_ids = state.binding.cluster.ids
    census = dict(answered)
    answers: queue.SimpleQueue[tuple[Address, NodeIdentity | None]] = queue.SimpleQueue()

    def ask(address: Address) -> None:
        try:
            answers.put((address, identify(state, address)))
        except (OSError, UnicodeError):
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
            leading = majority(census, addresses)
            is_given = any(census[at].cluster == leading for at in state.given if at in census)
            if leading and (not own_ids or (leading in own_ids and is_given)):
                break
    return census


def identify(state: ClusterState, address: Address) -> NodeIdentity | None:
    """Ask one node, which needs no leader to answer. Raises OSError."""
    with contextlib.closing(ServerConnection(address, ANSWER_SECONDS, state.context)) as line:
        line.send(encode_command(state.login) + encode_command(IDENTIFY))
        login, reply = line.receive(2)
        if isinstance(login, ReplyError):
            return None
        if not (isinstance(reply, ReplyError) and state.binding.may_ask_info):
            return NodeIdentity.from_hello(reply)
        line.send(encode_command(["INFO", "raft", "cluster"]))
        (reply,) = line.receive(1)
    if isinstance(reply, ReplyError):
        state.binding.may_ask_info = reply.code != NoPerm.code
        return None
    return NodeIdentity.from_info(str(reply))
