"""Parses the addresses given to a client: HOST:PORT, or the URLs that Redis clients use.

    rediss://user:password@host:5010/0?ssl_ca_certs=ca.crt
    rediss://host1:5010,host2:5010?ssl_ca_certs=ca.crt
    unix://user:password@/run/node.sock?db=0

`rediss` and `valkeys` mean TLS. The options have the same names as in redis-py.
"""

import ssl
from collections.abc import Iterable
from typing import Final, NamedTuple

from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._config.urls import (
    MALFORMED,
    MALFORMED_UNIX,
    TLS_SCHEMES,
    UNIX,
    escape_credentials,
    parse_unix_url,
    parse_url,
)
from pyraft_fast._security.tls import client_context
from pyraft_fast.errors import ConfigError

DEFAULT_HOST: Final = "127.0.0.1"
TLS_OPTIONS: Final = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile", "ssl_check_hostname")


class ParsedAddresses(NamedTuple):
    """The members and connection options found in the addresses."""

    members: list[Address]
    user: str | None = None
    password: str | None = None
    database: int | None = None
    context: ssl.SSLContext | None = None  # for TLS


def read_members(members: str | Iterable[str], tls: ssl.SSLContext | str | None) -> ParsedAddresses:
    """Parse a client's `members` argument. Raises ConfigError.

    `tls` is a CA certificate file or an SSL context. A user, password, database or TLS option in
    one URL applies to all members. If URLs disagree, the last one wins. TLS is used if `tls` is
    given or any URL asks for it. The TLS options are refused without it.
    """
    texts = [members] if isinstance(members, str) else members
    listed = [*_split(text) for text in texts]
    if not listed:
        raise ConfigError("name at least one member, as in Client('127.0.0.1:5010')")

    found = ParsedAddresses([])
    options: dict[str, str] = {}
    has_tls = tls is not None
    for text in listed:
        if text.startswith(("/", "unix:/")) and not text.startswith(UNIX):
            raise ConfigError(MALFORMED_UNIX)
        if "://" not in text:
            found.members.append(parse_address(text, DEFAULT_HOST))
            continue
        url = parse_unix_url(text) if text.startswith(UNIX) else parse_url(text)
        if url.options.keys() - TLS_OPTIONS:
            raise ConfigError(
                f"an address has an unknown option; the options are {', '.join(TLS_OPTIONS)}"
            )
        found.members.append(Address(url.host or DEFAULT_HOST, url.port))
        found = found._replace(
            user=url.user or found.user,
            password=url.password or found.password,
            database=found.database if url.database is None else url.database,
        )
        has_tls |= url.scheme in TLS_SCHEMES
        options |= url.options
    if options and not has_tls:
        raise ConfigError(
            f"an address has {', '.join(options)}, but redis:// is not encrypted: write rediss://"
        )
    return found._replace(context=_context(tls, options)) if has_tls else found


def read_member(text: str) -> Address:
    """Parse the text of one `Address`. Raises ConfigError."""
    return read_members(text, None).members[0]


def _split(text: str) -> list[str]:
    """Split a list at its commas. The hosts after a URL take its scheme.

    "redis://ann:pw@a:1,b:2/3" becomes "redis://ann:pw@a:1" and "redis://b:2/3".
    """
    if "@" in text.partition("://")[0]:  # an error about a piece of it could quote a password
        raise ConfigError(MALFORMED)
    members, scheme = [], ""
    for member in map(str.strip, escape_credentials(text).split(",")):
        if "://" in member:
            scheme = "" if member.startswith(UNIX) else member.partition("://")[0]
        elif scheme and member:
            member = f"{scheme}://{member}"
        members.append(member)
    return members


def _context(tls: ssl.SSLContext | str | None, options: dict[str, str]) -> ssl.SSLContext:
    """Build the TLS context. The `tls` argument takes precedence over the `options` in URLs."""
    if isinstance(tls, ssl.SSLContext):
        return tls
    checks_name = options.get("ssl_check_hostname", "true").lower()
    if checks_name not in ("true", "false"):
        raise ConfigError("the option ssl_check_hostname must be true or false")
    authority = tls or options.get("ssl_ca_certs")
    cert, key = options.get("ssl_certfile"), options.get("ssl_keyfile")
    try:
        context = client_context(authority)
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        named = ", ".join(filter(None, (authority, cert, key)))
        raise ConfigError(f"TLS cannot be used with {named}: {error}") from None
    context.check_hostname = checks_name == "true"
    return context
