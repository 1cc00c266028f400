"""Reads PEM files for what the `ssl` module does not report: dates, and why a file did not load.

Nothing here decides whether a peer is trusted. OpenSSL does that.
"""

import base64
import codecs
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple

from pyraft_fast._base.limits import MIB
from pyraft_fast._config.passwords import read_bytes
from pyraft_fast.errors import ConfigError

FILE_BYTES_MAX: Final = 4 * MIB
CERTIFICATE: Final = "certificate"
KEY: Final = "private key"
LABEL: Final = re.compile(rb"-----BEGIN ([A-Z0-9 ]{1,40})-----")
BODY: Final = re.compile(rb"-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]*)-----END")
VERSION_TAG: Final = 0xA0
SHORT_YEAR_TAG: Final = 0x17


class Certificate(NamedTuple):
    """The names of a certificate, still encoded, and its validity in seconds since 1970."""

    subject: bytes
    issuer: bytes
    not_before: float
    not_after: float


class PemFile:
    """The content of one file. Raises ConfigError if it cannot be read."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._data = read_bytes(name, FILE_BYTES_MAX).replace(codecs.BOM_UTF8, b"")
        self._labels = [label.decode().lower() for label in LABEL.findall(self._data)]

    @property
    def is_encrypted(self) -> bool:
        """Whether it holds a key that needs a password."""
        return f"encrypted {KEY}" in self._labels or b"4,ENCRYPTED" in self._data

    def has(self, kind: str) -> bool:
        """Whether it has a block of this kind, CERTIFICATE or KEY."""
        return any(label.endswith(kind) for label in self._labels)

    def fault(self, kind: str) -> str:
        """Say why this is not a well-formed file of `kind`. Returns "" if it is one."""
        name, data = self.name, self._data
        if not data.strip():
            return f"{name} is empty"
        if not self._labels:
            return (
                f"{name} is not a PEM file: it has no -----BEGIN line in ASCII. Convert DER or "
                "PKCS #12 with openssl, decode base64, or save UTF-16 as UTF-8"
            )
        if not self.has(kind):
            return f"{name} holds no {kind}, only: {', '.join(dict.fromkeys(self._labels))}"
        if re.search(rb"^[ \t]+-----(BEGIN|END)", data, re.MULTILINE):
            return f"{name} is indented; remove the white space at the start of its lines"
        if len(re.findall(rb"-----END [A-Z0-9 ]+-----", data)) < len(self._labels):
            return f"{name} is incomplete: an -----END line is missing"
        if len(re.findall(rb"(?m)^-----BEGIN [A-Z0-9 ]+-----\s*$", data)) < len(self._labels):
            return f"{name} has lost line breaks: each -----BEGIN must be on a line of its own"
        return ""

    def certificates(self) -> list[Certificate]:
        """Return the certificates in the file, at least one. Raises ConfigError."""
        try:
            found = [_decode(base64.b64decode(body)) for body in BODY.findall(self._data)]
        except ValueError, IndexError:
            found = []
        if not found:
            raise ConfigError(self.fault(CERTIFICATE) or f"{self.name} has a damaged certificate")
        return found


def _decode(der: bytes) -> Certificate:
    """Read the first fields of a certificate (RFC 5280, section 4.1)."""
    (_, certificate), *_ = _elements(der)
    (_, signed), *_ = _elements(certificate)
    fields = [content for tag, content in _elements(signed) if tag != VERSION_TAG]
    _serial, _algorithm, issuer, validity, subject = fields[:5]
    not_before, not_after = (_seconds(*element) for element in _elements(validity))
    return Certificate(subject, issuer, not_before, not_after)


def _elements(der: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the tag and the content of each DER element."""
    at = 0
    while at < len(der):
        tag, length, start = der[at], der[at + 1], at + 2
        if length & 0x80:  # 0x82 means that the next two bytes hold the length
            start += length & 0x7F
            length = int.from_bytes(der[at + 2 : start], "big")
        at = start + length
        if at > len(der):
            raise ValueError("an element is cut short")
        yield tag, der[start:at]


def _seconds(tag: int, content: bytes) -> float:
    text = content.decode()
    if tag == SHORT_YEAR_TAG:  # these run from 1950 to 2049
        text = ("20" if text < "50" else "19") + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC).timestamp()
