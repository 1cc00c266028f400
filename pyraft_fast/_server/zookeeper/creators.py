"""Decides whom the scheme `auth` in a new ACL stands for, as in CREATOR_ALL_ACL.

In ZooKeeper it stands for all of the client's identities. Here clients also log in to the node,
often with a password that all applications share. If payroll sends "default:sesame" and
"payroll:secret", an ACL with both would let every application read payroll's znodes.

A login does match an ACL that names it, such as one that was imported or stored earlier. So the
leader needs all identities for its checks, and the client's node fills in `auth` beforehand.
"""

from collections.abc import Collection, Sequence
from typing import Final

from pyraft_fast._server.zookeeper import wire
from pyraft_fast._server.zookeeper.wire import Code, Refused, Write
from pyraft_fast._server.zookeeper.znodes import stored_acl

FILLED_BYTES_MAX: Final = 16 * wire.FRAME_BYTES_MAX  # of a request whose ACLs are filled in


def creators_among(identities: Sequence[str], logins: Collection[str]) -> list[str]:
    """The identities that `auth` stands for. `logins` names the users who let the client in.

    Names are compared, because a login's previous password is just as widely known. A client that
    has nothing but one user of its own is identified by that, but never by the shared `default`.
    If it has several, we cannot tell which of them it shares with others, so none counts.
    """
    named = [one for one in identities if one.partition(":")[0] != "default"]
    if len({one.partition(":")[0] for one in named}) == 1:
        return named
    return [one for one in named if one.partition(":")[0] not in logins]


def names_creator(write: Write) -> bool:
    """Whether a write's ACL has the scheme `auth`."""
    return any(entry.scheme == "auth" for entry in write.acl)


def fill_in(request: bytes, creators: Sequence[str]) -> bytes:
    """Return the same write with `creators` in place of `auth`. Raises Refused if it is too big."""
    op, parts = wire.parse_write(request)
    filled = bytearray(request[: wire.REQUEST_HEADER.size])
    for part in parts:
        try:
            acl = stored_acl(part.acl, creators) if names_creator(part) else part.acl
        except Refused:
            acl = ()  # this is invalid too, so the leader refuses the part when its turn comes
        if op == wire.Op.MULTI:
            filled += wire.MULTI_HEADER.pack(part.op, False, -1)
        filled += wire.pack_part(part._replace(acl=acl))
        if len(filled) > FILLED_BYTES_MAX:
            raise Refused(Code.QUOTA_EXCEEDED)
    return bytes(filled + wire.MULTI_END if op == wire.Op.MULTI else filled)
