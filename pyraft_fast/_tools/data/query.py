"""Asks one particular node, without the retries and redirections of a client.

A `Client` hides failures by moving to another node. Tools such as `status` must know which node has
answered, and must report a silent one promptly. Each request here opens its own connection.
"""

import argparse
import contextlib
from typing import Any, Final

from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import encode_command
from pyraft_fast._tools.data.connection_flags import (
    DEV_PORTS,
    default_address,
    explained,
    with_hosts,
    with_login,
)
from pyraft_fast.client._addresses import ParsedAddresses
from pyraft_fast.client._binding import favourite
from pyraft_fast.client._census import START_SECONDS, take_census
from pyraft_fast.client._rules import ClusterState
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import (
    ClusterDown,
    Denied,
    Loading,
    NoAnswer,
    NoAuth,
    RaftException,
    ReplyError,
    WrongPass,
)

# By default, a node that has no leader fails a command after 2.5 s (see --failover-wait). We wait
# longer, so that we get its error and not a timeout.
ANSWER_SECONDS: Final = 4.0
ERRORS_BY_CODE: Final = {kind.code: kind for kind in (ClusterDown, Denied, Loading)}


def read_cluster(address: str | None, args: argparse.Namespace) -> ParsedAddresses:
    """Combine addresses, which may be bare ports, with the flags for logging in."""
    return with_login(default_address() if address is None else with_hosts(address), args)


def in_one_cluster(named: ParsedAddresses) -> ParsedAddresses:
    """If the listed nodes belong to several clusters, keep those that a new client would choose.

    That is the cluster from which most nodes answer when we ask them all, in a *census*. Nodes that
    do not answer are dropped too, unless none answers.
    """
    if len(named.members) == 1:
        return named
    user = named.user or "default"
    addresses = map(str, named.members)
    state = ClusterState(addresses, user=user, password=named.password, tls=named.context)
    census = take_census(state, named.members, {}, START_SECONDS)
    if not census:
        return named

    answers = {member: census[member] for member in named.members if member in census}
    cluster = favourite(answers)
    return named._replace(members=[at for at, node in answers.items() if node.cluster == cluster])


def ask(
    named: ParsedAddresses,
    member: Address,
    *words: Any,
    needs_login: bool = False,
    timeout_seconds: float = ANSWER_SECONDS,
) -> Any:
    """Run one command on `member`, with the credentials in `named`, and return its reply.

    We send AUTH and the command together. If AUTH fails, the node runs the command as the default
    user. If that succeeds, we return the reply, unless `needs_login` is set: a wrong password then
    raises WrongPass.

    Raises NoAnswer if the node cannot be reached, and another RaftException for an error reply.
    """
    commands = [["AUTH", named.user, named.password]] if named.password else []
    commands.append([*words])
    try:
        with contextlib.closing(
            ServerConnection(member, timeout_seconds, named.context)
        ) as connection:
            connection.send(b"".join(map(encode_command, commands)))
            *login, reply = connection.receive(len(commands))
    except OSError as error:
        reason = getattr(error, "strerror", None) or error
        raise NoAnswer(f"no node answers at {member} ({reason})") from None

    is_refused = _has_code(reply, NoAuth.code)
    if login and (is_refused or (needs_login and _has_code(login[0], WrongPass.code))):
        raise WrongPass(f"{member} rejected the user name or password")
    if not isinstance(reply, ReplyError):
        return reply
    if not is_refused:
        kind = ERRORS_BY_CODE.get(reply.code, RaftException)
        raise kind(f"{member} answers: {str(reply).removeprefix('ERR ')}")
    with explained():
        raise NoAuth(str(reply))


def _has_code(reply: object, code: str) -> bool:
    return isinstance(reply, ReplyError) and reply.code == code


def ask_any(named: ParsedAddresses, *words: Any) -> tuple[Address, Any]:
    """Return the first listed node that runs the command, and its reply.

    An error does not end the search, since that node may have been removed from the cluster. If all
    nodes fail, we raise an error reply in preference to NoAnswer.
    """
    *earlier, last = named.members
    refusal: RaftException | None = None
    for member in earlier:
        try:
            return member, ask(named, member, *words)
        except NoAnswer:
            continue
        except RaftException as error:
            refusal = refusal or error
    try:
        return last, ask(named, last, *words)
    except NoAnswer as error:
        if refusal is not None:
            raise refusal from None
        text = f"{error}, or at {', '.join(map(str, earlier))}" if earlier else str(error)
        if ",".join(str(member.port) for member in named.members) == DEV_PORTS:
            text += "; name a node, or start a cluster with `pyraft-fast dev`"
        raise NoAnswer(text) from None
