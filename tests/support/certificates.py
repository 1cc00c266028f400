"""Freshly generated test certificates: one authority, and the certificates that it signs."""

import ssl
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

SERVER_ONLY = ["SERVER_AUTH"]
BOTH = ["SERVER_AUTH", "CLIENT_AUTH"]


class Authority:
    """Signs certificates and writes them to a folder."""

    def __init__(self, folder: Path, name: str = "ca") -> None:
        self.folder = folder
        self._ca = trustme.CA()
        self.file = folder / f"{name}.crt"
        self._ca.cert_pem.write_to_path(self.file)

    def sign(
        self,
        name: str,
        days: tuple[int, int] = (-1, 90),
        purposes: list[str] = BOTH,
        hosts: Sequence[str] = ("127.0.0.1", "localhost"),
    ) -> tuple[str, str]:
        """Write a certificate for these hosts, and its key. `days` count from now."""
        made = self._ca.issue_cert(*hosts, common_name=name)
        cert, key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        key.unlink(missing_ok=True)
        made.private_key_pem.write_to_path(key)
        cert.unlink(missing_ok=True)
        cert.write_bytes(self._reissue(made.cert_chain_pems[0].bytes(), days, purposes))
        return str(cert), str(key)

    def _reissue(self, pem: bytes, days: tuple[int, int], purposes: list[str]) -> bytes:
        """trustme cannot choose the purposes of a certificate."""
        old = x509.load_pem_x509_certificate(pem)
        begin, end = (datetime.now(UTC) + timedelta(count) for count in days)
        kept = [one for one in old.extensions if one.oid != x509.ExtendedKeyUsage.oid]
        usage = [getattr(x509.oid.ExtendedKeyUsageOID, purpose) for purpose in purposes]
        builder = x509.CertificateBuilder(
            old.issuer, old.subject, old.public_key(), old.serial_number, begin, end, kept
        ).add_extension(x509.ExtendedKeyUsage(usage), critical=False)
        key: Any = serialization.load_pem_private_key(self._ca.private_key_pem.bytes(), None)
        return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    def context(self, name: str = "") -> ssl.SSLContext:
        """Return a client's TLS context. With a name, the client presents a certificate."""
        context = ssl.create_default_context(cafile=self.file)
        if name:
            context.load_cert_chain(*self.sign(name))
        return context
