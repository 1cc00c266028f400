"""The flags and passwords with which these commands connect to a cluster."""

import argparse
import contextlib
import os
import re
from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._config.origins import note_origin
from pyraft_fast._config.passwords import passwords_in, read_password_file, read_password_variable
from pyraft_fast.client._addresses import ParsedAddresses, read_members
from pyraft_fast.errors import ConfigError, NoAuth, NoPerm
lazy from pyraft_fast._tools.data.local_node import LocalNode

PASSWORD_VARIABLE: Final = "REDISCLI_AUTH"  # shared with redis-cli
ADDRESS_HELP: Final = (
    "a node of the cluster, or several: HOST:PORT,HOST:PORT; PORT alone is on this host; with TLS "
    "rediss://HOST:PORT?ssl_ca_certs=FILE; a Unix socket is unix:///PATH"
)
DEFAULT_HELP: Final = "(default: the node in PYRAFT_FAST_ADDRESS, or those of `pyraft-fast dev`)"
# All nodes of `pyraft-fast dev`, since the user may have killed any of them.
DEV_PORTS: Final = "5010,5020,5030"


def with_hosts(members: str) -> str:
    """Put this host before each bare port of a list. Every tool reads its ADDRESS with this."""
    if "://" in members:  # a password may have digits between commas
        return members
    return re.sub(r"(?<![^,])\s*([0-9]+)\s*(?![^,])", r"127.0.0.1:\1", members)


def add_client_flags(parser: argparse.ArgumentParser) -> None:
    """Add the authentication flags."""
    parser.add_argument("--user", default="default", metavar="NAME", help="user name, if any")
    parser.add_argument(
        "--password-file",
        metavar="PATH",
        help=f"a file with the password (default: the variable {PASSWORD_VARIABLE}, or the node's "
        "PYRAFT_FAST_REQUIREPASS)",
    )


def read_cluster(members: str) -> str:
    """Validate a cluster's address. It must not name a database, since `import` chooses those."""
    if read_members(members, None).database is not None:
        raise ConfigError("name no database in --to: each key keeps its database number")
    return members


def _local_node() -> LocalNode | None:
    """The node that our variables describe. Without any, a tool need not load their readers."""
    has_variables = any(name.upper().startswith("PYRAFT_FAST_") for name in os.environ)
    return LocalNode() if has_variables else None


def default_address() -> str:
    """The address for a tool that is given none. Raises ConfigError."""
    node = _local_node()
    return (node and node.address()) or with_hosts(DEV_PORTS)


def client_options(members: str, args: argparse.Namespace) -> dict[str, Any]:
    """Return the credentials for a `Client` of these members. Raises ConfigError."""
    named = with_login(members, args)
    return {"user": named.user, "password": named.password, "tls": named.context}


def with_login(members: str, args: argparse.Namespace) -> ParsedAddresses:
    """Combine addresses with the flags and variables for logging in. Raises ConfigError."""
    named = read_members(members, None)
    user, password, context = named.user or args.user, named.password, named.context
    if password is None:
        password = read_password(args.password_file, PASSWORD_VARIABLE)
        if password is not None and args.password_file is None:
            note_origin("the password", PASSWORD_VARIABLE)
    try:
        node = _local_node()
    except ConfigError:  # no node runs with these variables, so they must not block the tool
        node = None
    if node is not None and node.knows(named.members):
        if password is None and user == "default":
            password = node.password()
        if "://" not in members:
            context = node.tls_context(named.members)
    return named._replace(user=user, password=password, context=context)


@contextlib.contextmanager
def explained(rules: str = "") -> Iterator[None]:
    """Add advice to the block's errors about a missing password or permission.

    `rules` are the ACL rules that the tool needs. Without them, NoPerm passes unchanged.
    """
    try:
        yield
    except NoPerm as error:
        if not rules:
            raise
        raise NoPerm(f"{error}; allow it with ACL SETUSER NAME {rules}") from None
    except NoAuth:
        raise NoAuth(
            f"the cluster asks for a password: put it into {PASSWORD_VARIABLE}, or into a file "
            "that you name with --password-file"
        ) from None


def read_password(path: str | None, variable: str) -> str | None:
    """Read a password from a file if one is named, or else from an environment variable."""
    text = read_password_variable(variable) if path is None else read_password_file(path)
    return text and passwords_in(text)[0]
