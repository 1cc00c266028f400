"""Builds TLS contexts from a node's certificate files, and tries them out before they are used.

One certificate serves both clients and other nodes.

Files that load may still have flaws, such as an expired certificate. A node does not start with
those, and a running node keeps its old files.
"""

import contextlib
import ssl
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from pyraft_fast._config.passwords import trim
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.pem import CERTIFICATE, KEY, Certificate, PemFile
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast._security.tls import client_context, new_context
from pyraft_fast.errors import ConfigError

CHAIN_LENGTH_MAX: Final = 8
WRONG_PURPOSE: Final = 26  # OpenSSL's X509_V_ERR_INVALID_PURPOSE
DATES, FORM, TRUST = "dates", "form", "trust"  # the kinds of flaws


def files_of(settings: Settings) -> list[str | None]:
    """Return the names of the certificate, key and authority files."""
    return [settings.tls_cert_file, settings.tls_key_file, settings.tls_ca_cert_file]


class Contexts:
    """The TLS contexts for one version of the files. Raises ConfigError.

    `server` shows the certificate and `client` verifies one. Host names are not compared, because
    nodes may move. `expires` is when the certificate or one of its issuers expires.
    """

    def __init__(self, settings: Settings) -> None:
        self._files = cert, key, authority = files_of(settings)
        if not cert or not key:
            raise ConfigError("TLS needs --tls-cert-file and --tls-key-file")
        self._cert, self._key = PemFile(cert), PemFile(key)
        self._authority = PemFile(authority) if authority else None
        self._password = settings.tls_key_file_pass or ""
        self._versions, self._ciphers = settings.tls_protocols.split(), settings.tls_ciphers
        self.server = self._context(is_server=True)
        self.client = self._context(is_server=False)
        self._load_certificate(self.server)
        files = [self._cert, self._authority] if self._authority else [self._cert]
        own, *issuers = (certificate for file in files for certificate in file.certificates())
        self.expires = _expiry(own, issuers)
        flaws = {
            DATES: _wrong_dates(cert, own),
            FORM: "; ".join(filter(None, (file.fault(CERTIFICATE) for file in files))),
        }
        flaws[TRUST] = "" if flaws[DATES] else self._distrust()
        self.flaws = {kind: text for kind, text in flaws.items() if text}

    def check(self) -> None:
        """Raise ConfigError for flawed files. A start, a reload and `--check` all ask this."""
        for kind, text in self.flaws.items():
            if kind != TRUST:  # the clients' authority need not have signed for this node
                raise ConfigError(text)

    def check_successor(self, new: Contexts) -> None:
        """Raise ConfigError if `new` would turn away peers that these contexts serve."""
        if new._files != self._files:
            return  # chosen with CONFIG SET, which has checked them
        new.check()
        if self.expires < time.time() or self.flaws or self._authority is None:
            return
        if TRUST in new.flaws:
            raise ConfigError(new.flaws[TRUST])
        if _rejection(new.server, self.client) and _rejection(self.server, new.client):
            raise ConfigError(
                f"{self._cert.name} and {self._authority.name} both belong to another authority, "
                f"which peers may not trust yet; list both authorities in {self._authority.name} "
                "first, or restart the node"
            )

    def _distrust(self) -> str:
        error = _rejection(self.server, self.client)
        if error is None or self._authority is None:
            return ""
        if _is_wrong_purpose(error):
            return f"{self._cert.name} is not for servers: its extendedKeyUsage lacks serverAuth"
        return f"{self._cert.name} is not trusted by {self._authority.name}: {reason_of(error)}"

    def _context(self, *, is_server: bool) -> ssl.SSLContext:
        context = new_context(is_server=is_server)
        context.check_hostname = False
        versions = [ssl.TLSVersion[name.replace(".", "_")] for name in self._versions]
        context.minimum_version, context.maximum_version = versions[0], versions[-1]
        if self._ciphers:
            try:
                context.set_ciphers(self._ciphers)
            except ssl.SSLError, ValueError:
                raise ConfigError("--tls-ciphers names no cipher of TLS 1.2") from None
        if (file := self._authority) is not None:
            try:
                context.load_verify_locations(file.name)
            except OSError:
                fault = file.fault(CERTIFICATE) or f"{file.name} has a damaged certificate"
                raise ConfigError(fault) from None
        return context

    def _load_certificate(self, context: ssl.SSLContext) -> None:
        errors: list[Exception] = []
        for password in dict.fromkeys([trim(self._password), self._password]):
            try:
                # Always pass a password, or OpenSSL would prompt for one at the terminal.
                given = password.encode("utf-8", "surrogateescape")
                context.load_cert_chain(self._cert.name, self._key.name, given)
            except (OSError, ValueError) as error:
                errors.append(error)
            else:
                return
        raise ConfigError(self._explain(errors[0]))

    def _explain(self, error: Exception) -> str:
        """Find out why the pair did not load. For most causes OpenSSL says only "PEM lib"."""
        cert, key, reason = self._cert, self._key, getattr(error, "reason", None)
        if cert.has(KEY) and key.has(CERTIFICATE) and not key.has(KEY):
            return (
                f"{cert.name} holds the key and {key.name} the certificate; swap --tls-cert-file "
                "and --tls-key-file"
            )
        if fault := cert.fault(CERTIFICATE) or key.fault(KEY):
            return fault
        if reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            return f"{key.name} is not the key of the first certificate in {cert.name}"
        if reason not in (None, "PEM_LIB"):
            return f"{cert.name} and {key.name} cannot be used: {reason_of(error)}"
        try:
            client_context(cert.name)
        except OSError:
            return f"{cert.name} has a damaged certificate"
        if not key.is_encrypted:
            return f"{key.name} has a damaged key, or one in a format that OpenSSL does not read"
        if self._password:
            return f"the password for {key.name} is wrong"
        return f"{key.name} is protected by a password; give it with --tls-key-pass-file"


class ClientContexts(Contexts):
    """The contexts for the port that clients use."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        # A context of its own, or a client could resume a session that needed no certificate.
        self._strict = self._context(is_server=True)
        self._strict.verify_mode = ssl.CERT_REQUIRED
        self._load_certificate(self._strict)

    def for_mode(self, mode: str) -> ssl.SSLContext:
        """Return the context for a new connection, given the value of `--tls-auth-clients`."""
        if mode == "yes":
            return self._strict
        self.server.verify_mode = ssl.CERT_OPTIONAL if mode == "optional" else ssl.CERT_NONE
        return self.server


class NodeContexts(Contexts):
    """The contexts for links between nodes, where each side verifies the other's certificate.

    A certificate that `is_server_only` cannot be shown by a TLS client. Its node connects without
    one and then acts as the server of a second handshake: see `tunnel.MutualTunnel`.

    A node may have no authority, or only one that signs for its clients. Then `is_verifying` is
    false, and the proof of the secret, which is bound to the connection, alone identifies a node.
    """

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        has_authority = self._authority is not None and TRUST not in self.flaws
        self.is_verifying = has_authority or settings.tls_cluster
        self.is_server_only = False
        if self.is_verifying:
            self._verify_both_ways(settings)
        else:
            self.client.verify_mode = ssl.CERT_NONE

    def _verify_both_ways(self, settings: Settings) -> None:
        showing = self._context(is_server=False)
        self._load_certificate(showing)
        self.server.verify_mode = ssl.CERT_REQUIRED
        error = _handshake(self.server, showing)
        self.is_server_only = TRUST not in self.flaws and _is_wrong_purpose(error)
        if not self.is_server_only:
            self.client = showing
        # An authority may sign for web servers, too. If nodes have client certificates and no
        # secret, nothing but the certificate's purpose keeps those servers out.
        if self.is_server_only or settings.has_secret:
            self.server.verify_mode = ssl.CERT_OPTIONAL

    def check(self) -> None:
        super().check()
        if self.is_verifying and TRUST in self.flaws:
            raise ConfigError(self.flaws[TRUST])

    def check_successor(self, new: Contexts) -> None:
        super().check_successor(new)
        is_strict = self.server.verify_mode == ssl.CERT_REQUIRED and not self.flaws
        if is_strict and new.server.verify_mode != ssl.CERT_REQUIRED:
            raise ConfigError(
                f"{self._cert.name} is for servers only, which the other nodes would refuse; "
                "give all nodes the same --cluster-secret-file first"
            )


def watch_client_contexts(
    settings: Settings, warn: Callable[[str], None]
) -> Reloadable[ClientContexts]:
    """The contexts for clients, reloaded when their files change. Raises ConfigError."""
    load, files = partial(ClientContexts, settings), partial(files_of, settings)
    return Reloadable("certificate for clients", load, ClientContexts.check_successor, files, warn)


def watch_node_contexts(
    what: str, settings: Settings, warn: Callable[[str], None]
) -> Reloadable[NodeContexts]:
    """The contexts for other nodes, reloaded when their files change. Raises ConfigError."""
    load, files = partial(NodeContexts, settings), partial(files_of, settings)
    return Reloadable(what, load, NodeContexts.check_successor, files, warn)


def _wrong_dates(name: str, certificate: Certificate) -> str:
    if time.time() > certificate.not_after:
        return f"{name} expired on {_date(certificate.not_after)}"
    if time.time() < certificate.not_before:
        return f"{name} is not valid until {_date(certificate.not_before)}"
    return ""


def _date(seconds: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(seconds))


def _expiry(certificate: Certificate, others: list[Certificate]) -> float:
    """Return the earliest end in the chain. If an issuer was renewed, its latest end counts."""
    latest = {other.subject: other for other in sorted(others, key=lambda one: one.not_after)}
    chain = [certificate]
    while len(chain) < CHAIN_LENGTH_MAX and chain[-1].issuer in latest:
        chain.append(latest[chain[-1].issuer])
    return min(certificate.not_after for certificate in chain)


def _handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> ssl.SSLError | None:
    """Run a handshake in memory, and return its error if it fails."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)
    try:
        for end in ends * 3:  # no handshake takes more round trips
            with contextlib.suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except ssl.SSLError as error:
        return error
    return None


def _rejection(server: ssl.SSLContext, client: ssl.SSLContext) -> ssl.SSLError | None:
    """Return why `client` rejects the certificate of `server`, ignoring the other direction."""
    mode, server.verify_mode = server.verify_mode, ssl.CERT_NONE
    try:
        return _handshake(server, client)
    finally:
        server.verify_mode = mode


def _is_wrong_purpose(error: ssl.SSLError | None) -> bool:
    return isinstance(error, ssl.SSLCertVerificationError) and error.verify_code == WRONG_PURPOSE


def reason_of(error: BaseException | None) -> str:
    """Describe an error of TLS, or of the connection under it."""
    reason = getattr(error, "verify_message", None) or getattr(error, "reason", None)
    if reason:
        return str(reason).replace("_", " ").lower()
    return str(error) if isinstance(error, ValueError) else "the connection closed"
