"""Asks one particular node, without the retries and redirections of a client."""

from __future__ import annotations

import argparse
from typing import Any, Final

from pyraft_fast._config.address import Address
from pyraft_fast._config.flags import LOCAL_ADDRESS
from pyraft_fast._native._resp import encode_command
from pyraft_fast._tools.data.connection_flags import client_options, explained
from pyraft_fast.client.addresses import ParsedAddresses, read_members
from pyraft_fast.client.line import Line
from pyraft_fast.errors import NoAnswer, NoAuth, ProtocolError, RaftException, ReplyError

ANSWER_SECONDS: Final = 4.0  # longer than a node waits for its cluster


def read_cluster(address: str, args: argparse.Namespace) -> ParsedAddresses:
    """Combine an address, which may be a bare port, with the flags for logging in."""
    named = read_members(f":{address}" if address.isdigit() else address, None)
    options = client_options(args)
    return named._replace(
        user=named.user or options["user"], password=named.password or options["password"]
    )


def ask(named: ParsedAddresses, member: Address, *words: Any) -> Any:
    """Run one command. Raises NoAnswer if the node is silent, and else RaftException."""
    commands = [["AUTH", named.user, named.password]] if named.password else []
    commands.append([*words])
    try:
        line = Line(member, ANSWER_SECONDS, named.context)
        try:
            line.send(b"".join(map(encode_command, commands)))
            *login, reply = line.receive(len(commands))
        finally:
            line.close()
    except (OSError, ProtocolError) as error:
        reason = getattr(error, "strerror", None) or error
        hint = "; start a cluster with `pyraft-fast dev`" if str(member) == LOCAL_ADDRESS else ""
        raise NoAnswer(f"no node answers at {member} ({reason}){hint}") from None
    if not isinstance(reply, ReplyError):
        return reply
    if not str(reply).startswith("NOAUTH"):
        raise RaftException(f"{member} answers: {str(reply).removeprefix('ERR ')}")
    if login:
        raise RaftException(f"{member} rejected the user name or password")
    with explained():
        raise NoAuth(str(reply))


def ask_any(named: ParsedAddresses, *words: Any) -> tuple[Address, Any]:
    """Return the first listed node that answers, and its reply."""
    for member in named.members[:-1]:
        try:
            return member, ask(named, member, *words)
        except NoAnswer:
            continue
    return named.members[-1], ask(named, named.members[-1], *words)
