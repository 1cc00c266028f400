"""Parses the addresses given to a client: HOST:PORT, or the URLs that Redis clients use.

    rediss://user:password@host:5010/0?ssl_ca_certs=ca.crt
    rediss://host1:5010,host2:5010?ssl_ca_certs=ca.crt

`rediss` means TLS. The options have the same names as in redis-py. A password may contain commas
and other punctuation, but `%` must be written as `%25`. Error messages never quote any part of it.
"""

import re
import ssl
from collections.abc import Iterable
from typing import Final, NamedTuple
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlsplit

from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import ConfigError

logger = get_logger(__name__)

DEFAULT_PORT: Final = 6379  # the default in URLs, as in other Redis clients
TLS_OPTIONS: Final = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")

# Only a comma before a scheme begins another URL. Others may be part of a password or a host list.
NEXT_URL: Final = re.compile(r",(?=\s*rediss?://)", re.IGNORECASE)
# User and password end at the last @ before the TLS options, whose paths may contain an @ too.
# So this matches from "://" up to an @, as far as it can without crossing a "?ssl_...=".
CREDENTIALS: Final = re.compile(r"(?<=://)(?:(?!\?ssl_\w+=).)*(?=@)", re.DOTALL)
MALFORMED: Final = "an address is neither HOST:PORT nor rediss://USER:PASSWORD@HOST:PORT/DATABASE"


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
    given or any URL says `rediss`. Otherwise the TLS options are ignored, with a warning.
    """
    texts = NEXT_URL.split(members) if isinstance(members, str) else members
    listed = [member for text in texts for member in _split(text)]
    if not listed:
        raise ConfigError("name at least one member, as in Client('127.0.0.1:5010')")

    found = ParsedAddresses([])
    files: dict[str, str] = {}
    has_tls = tls is not None
    for text in listed:
        if "://" not in text:
            found.members.append(parse_address(text, "127.0.0.1"))
            continue
        url = _parse_url(text)
        found = _with_url(found, url)
        has_tls |= url.scheme == "rediss"
        files |= dict(parse_qsl(url.query))
    if files and not has_tls:
        logger.warning(
            "the connection is not encrypted, because redis:// ignores %s; write rediss:// for TLS",
            ", ".join(files),
        )
    return found._replace(context=_context(tls, files)) if has_tls else found


def _split(text: str) -> list[str]:
    """Split a text with at most one URL into its members.

    "redis://ann:pw@a:1,b:2/3" becomes "redis://ann:pw@a:1/3" and "redis://ann:pw@b:2/3".
    """
    if "://" not in text:
        if "@" in text:  # the error of `parse_address` could quote a password
            raise ConfigError(MALFORMED)
        return text.split(",")
    if not re.match(r"\s*[a-zA-Z][\w+]*://", text):  # the text must begin with the URL's scheme
        raise ConfigError(MALFORMED)

    # Escape the password first, so that a comma, slash or question mark in it separates nothing.
    text = CREDENTIALS.sub(_escape, text, count=1)
    query = text.partition("?")[2]
    if any(name not in TLS_OPTIONS for name, _ in parse_qsl(query)):
        raise ConfigError(
            f"an address has an unknown option; the options are {', '.join(TLS_OPTIONS)}"
        )

    # `start` is the scheme with any credentials, and `rest` is the database with any options.
    start, hosts, rest = re.findall(r"(?s)(.*?://(?:[^@/?]*@)?)([^/?]*)(.*)", text)[0]
    if "," not in hosts:  # other members may still follow, as in "redis://a:1/3,b:2"
        return text.split(",")
    return [f"{start}{host.strip()}{rest}" for host in hosts.split(",")]


def _escape(credentials: re.Match[str]) -> str:
    """Percent-encode "user:password", but keep its colons and any escapes that it has."""
    return quote(credentials[0], safe="%:", errors="surrogateescape")


def _parse_url(text: str) -> SplitResult:
    try:
        return urlsplit(text.strip())
    except ValueError:
        raise ConfigError(MALFORMED) from None


def _with_url(found: ParsedAddresses, url: SplitResult) -> ParsedAddresses:
    """Append the URL's address to `found.members`, and return `found` with the URL's options."""
    if url.scheme not in ("redis", "rediss"):
        raise ConfigError(f"{url.scheme}:// is not supported; use redis:// or rediss://")
    database = url.path.strip("/")
    try:
        found.members.append(Address(url.hostname or "127.0.0.1", url.port or DEFAULT_PORT))
        number = int(database) if database else None
    except ValueError:
        # If the host was forgotten, the bad port is really the password. So quote nothing.
        raise ConfigError(f"{MALFORMED}: its port or database is not a valid number") from None
    return found._replace(
        user=unquote(url.username) if url.username else found.user,
        password=unquote(url.password or "", errors="surrogateescape") or found.password,
        database=found.database if number is None else number,
    )


def _context(tls: ssl.SSLContext | str | None, files: dict[str, str]) -> ssl.SSLContext:
    """Build the TLS context. The `tls` argument takes precedence over the `files` in URLs."""
    if isinstance(tls, ssl.SSLContext):
        return tls
    authority = tls or files.get("ssl_ca_certs")
    try:
        context = ssl.create_default_context(cafile=authority)
        if "ssl_certfile" in files:
            context.load_cert_chain(files["ssl_certfile"], files.get("ssl_keyfile"))
    except OSError as error:
        named = ", ".join(filter(None, {authority, *files.values()}))
        raise ConfigError(f"TLS cannot be used with {named}: {error}") from None
    return context
