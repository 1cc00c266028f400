"""Authentication by AUTH and HELLO, shared by the main port and the ports of extra workers.

Replies and error messages follow Redis 7.2 (https://redis.io/commands/?group=connection).
"""

import re
from typing import Final, NamedTuple

from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import DEFAULT, Users
from pyraft_fast._store.words import Words, integer
from pyraft_fast.errors import CommandError, NoAuth, NoProto, RaftException

PLAIN: Final = re.compile("[!-~]*")


class Greeting(NamedTuple):
    """A parsed HELLO. An omitted protocol, name or user stays unchanged."""

    proto: int | None
    name: str | None
    user: User | None


def no_auth() -> NoAuth:
    """The error for a client that has not authenticated."""
    return NoAuth("Authentication required.")


def authenticate(words: Words, users: Users) -> User:
    """AUTH [username] password. Raises RaftException if the credentials are wrong."""
    if len(words) > 3:
        raise CommandError("syntax error")
    if len(words) == 2 and users.known[DEFAULT].has_no_password:
        raise CommandError(
            "AUTH <password> called without any password configured for the default user. Are "
            "you sure your configuration is correct?"
        )
    return users.check(DEFAULT if len(words) == 2 else words[1], words[-1])


def greet(words: Words, users: Users, is_known: bool) -> Greeting:
    """HELLO [protover] [AUTH username password] [SETNAME name].

    `is_known` says that the client has already authenticated. Raises RaftException if any part is
    invalid, in which case no part takes effect.
    """
    proto = name = user = None
    if len(words) > 1:
        proto = integer(words[1], "Protocol version is not an integer or out of range")
        if proto not in (2, 3):
            raise NoProto("unsupported protocol version")
    at = 2
    while at < len(words):
        option, left = words[at].upper(), len(words) - at - 1
        if option == "AUTH" and left >= 2:
            user = users.check(words[at + 1], words[at + 2])
            at += 3
        elif option == "SETNAME" and left >= 1:
            name = valid_name(words[at + 1])
            at += 2
        else:
            raise CommandError(f"Syntax error in HELLO option '{words[at][:128]}'")
    if not (is_known or user):
        raise _no_auth_hello()
    return Greeting(proto, name, user)


def is_plain(text: str) -> bool:
    """Whether the text is printable ASCII without spaces."""
    return PLAIN.fullmatch(text) is not None


def valid_name(name: str) -> str:
    """Return the client name. Raises CommandError if it has spaces or control characters."""
    if not is_plain(name):
        raise CommandError("Client names cannot contain spaces, newlines or special characters.")
    return name


def _no_auth_hello() -> RaftException:
    return NoAuth(
        "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> "
        "AUTH <user> <pass> option can be used to authenticate the client and select the RESP "
        "protocol version at the same time"
    )
