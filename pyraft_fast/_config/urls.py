"""Parses the URLs that may stand for HOST:PORT in flags, clients and tools.

    rediss://user:password@host:5010/0?ssl_ca_certs=ca.crt
    unix://user:password@/run/node.sock?db=0

A password may contain commas and other punctuation, but `%` must be written as `%25`. Error
messages quote no part of a URL, since any of it may belong to a password.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from pyraft_fast.errors import ConfigError

REDIS_PORT: Final = 6379
# The schemes that name a server of Redis' protocol, with their default port.
REDIS_SCHEMES: Final = dict.fromkeys(("redis", "rediss", "valkey", "valkeys"), REDIS_PORT)
TLS_SCHEMES: Final = ("rediss", "valkeys")
UNIX: Final = "unix://"
# User and password reach from "://" to the last @ of the URL. That is sought only up to the next
# URL of a list, and up to the TLS options, whose paths may contain an @ too. So may a socket's.
CREDENTIALS: Final = re.compile(
    r"""(?s)(?<=://)(?!(?<=unix://)/)(?:(?![\s,;/="']\w+://|\?ssl_\w+=).)*(?=@)"""
)
MALFORMED: Final = "an address is not HOST:PORT or a URL like redis://USER:PASSWORD@HOST:PORT/DB"
MALFORMED_UNIX: Final = "a socket's URL is like unix://USER:PASSWORD@/ABSOLUTE/PATH?db=DB"


class Url(NamedTuple):
    """The parts of a URL. Texts that it lacks are empty."""

    scheme: str
    host: str
    port: int
    user: str
    password: str
    database: int | None
    options: dict[str, str]


def escape_credentials(text: str) -> str:
    """Percent-encode each "user:password" in a list of URLs, so that the list can be split."""
    return CREDENTIALS.sub(lambda found: quote(found[0], "%:", errors="surrogateescape"), text)


def parse_url(text: str, schemes: Mapping[str, int | None] = REDIS_SCHEMES) -> Url:
    """Parse one URL. `schemes` maps those allowed to their default ports. Raises ConfigError."""
    try:
        url = urlsplit(escape_credentials(text.strip()))
    except ValueError:
        raise ConfigError(MALFORMED) from None
    if url.scheme not in schemes:
        raise ConfigError(f"a URL must begin with {' or '.join(f'{one}://' for one in schemes)}")
    try:
        port = schemes[url.scheme] if url.port is None else url.port
        database = int(path) if (path := url.path.strip("/")) else None
    except ValueError:
        raise ConfigError(f"{MALFORMED}: its port or database is not a valid number") from None
    if port is None:
        raise ConfigError(f"a URL with {url.scheme}:// needs a port")

    # `url.hostname` is in lower case, but members' addresses are compared as they were typed.
    host = re.sub(r":\d*$", "", url.netloc.rpartition("@")[2]).strip("[]")
    user = unquote(url.username or "")
    password = unquote(url.password or "", errors="surrogateescape")
    return Url(url.scheme, host, port, user, password, database, dict(parse_qsl(url.query)))


def parse_unix_url(text: str) -> Url:
    """Parse a URL that begins with UNIX. Its `host` is the socket's path. Raises ConfigError."""
    try:
        url = urlsplit(escape_credentials(text.strip()))
        options = dict(parse_qsl(url.query, errors="surrogateescape"))
        database = int(options.pop("db")) if "db" in options else None
    except ValueError:
        raise ConfigError(MALFORMED_UNIX) from None
    user = options.pop("username", unquote(url.username or ""))
    password = options.pop("password", unquote(url.password or "", errors="surrogateescape"))
    if url.hostname or not url.path or options:
        raise ConfigError(MALFORMED_UNIX)
    path = unquote(url.path, errors="surrogateescape")
    return Url(url.scheme, path, 0, user, password, database, {})
