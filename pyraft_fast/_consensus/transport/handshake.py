"""Mutual authentication of nodes, which comes before anything else on a connection.

With TLS, both sides present a certificate. Then they exchange four frames, or only the first two if
there is no cluster secret:

    PROVE      the caller's nonce
    CHALLENGE  the callee's nonce, which is empty if it requires no proof
    PROOF      the caller's identity, whom it is calling, and its authentication code
    PROOF      the callee's identity and its code

The caller proves itself first, so a stranger never receives anything derived from the secret.

A node without a secret talks only to nodes on its own host, and with `--tls-port` or a password to
none. One that has `None` instead of an `Authenticator` skips all this (`--insecure`). While a
cluster is switching authentication on (`--accept-unproven`), a caller falls back to weaker methods.
Callers then need no TLS, and no secret unless they are on another host and `--insecure` is missing.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from msgspec.structs import astuple

from pyraft_fast._base.serialization import convert
from pyraft_fast._config.address import address_of, is_same_host
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.transport.frames import Challenge, FrameType, Proof, Prove, Refusal
from pyraft_fast._consensus.transport.replies import ReplyProtocol
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast._security.certificates import NodeContexts, reason_of, watch_node_contexts
from pyraft_fast._security.handshakes import PendingHandshakes
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast._security.secrets import (
    CALLED,
    CALLING,
    NONCE_BYTES,
    Secret,
    bound_to,
    code_of,
    key_of,
    new_nonce,
    watch_secret,
)
from pyraft_fast._security.tunnel import MutualTunnel, Tunnel, make_buffer
from pyraft_fast.errors import ProtocolError

HANDSHAKES_MAX: Final = 64  # concurrent TLS handshakes on the peer port
HANDSHAKE_SECONDS_MAX: Final = 5.0
PROVING_VERSION: Final = 1
REFUSED_UNPROVEN: Final = "unproven"
NO_SECRET: Final = "it asks for a cluster secret: give this one the same --cluster-secret-file"
NO_TLS: Final = (
    "it asks for TLS between nodes: start this one with --tls-port too, or that one with "
    "--accept-unproven"
)
STOPPING_OR_PLAIN: Final = (
    "; that node is stopping, or has no TLS yet (while you add TLS, use --accept-unproven)"
)
STAYS_CLOSED: Final = (
    "it has no cluster secret to check this node by: give all nodes the same --cluster-secret-file"
)


class Principal(NamedTuple):
    """The identity that an authentication code vouches for."""

    cluster: int  # 0 while it has none
    nid: str


class DialMode(NamedTuple):
    """How a connection is opened."""

    has_tls: bool
    key: bytes  # a key of the cluster secret; empty for no proof


class Unproven(ProtocolError):
    """One side lacks the credentials that the other requires."""


class Authenticator:
    """The credentials that a node presents and requires. Raises ConfigError for unusable files."""

    def __init__(
        self, settings: Settings, who: Callable[[], Principal], log: Callable[[int, str], None]
    ) -> None:
        warn = partial(log, logging.WARNING)
        self.who = who
        self.accepts_unproven = settings.accept_unproven
        self.accepts_plain = self.accepts_unproven or (
            settings.insecure and not settings.tls_cluster
        )
        self.lacks_secret = settings.lacks_secret
        self._trusts_network = settings.insecure
        # The certificates of clients may come from the same authority as those of nodes.
        self._distrusts_own_host = bool(settings.tls_port) or settings.admits_no_nodes
        self._secret: Reloadable[Secret] | None = None
        self._contexts: Reloadable[NodeContexts] | None = None
        if settings.has_secret:
            self._secret = watch_secret("cluster secret", settings, warn)
        if settings.has_tls:
            self._contexts = watch_node_contexts("certificate for nodes", settings, warn)
            self._buffer = make_buffer()
            self._handshakes: PendingHandshakes | None = None

    @property
    def has_tls(self) -> bool:
        """Whether connections are encrypted."""
        return self._contexts is not None

    @property
    def keys(self) -> list[bytes]:
        """The accepted keys of the cluster secret; empty if none is required."""
        return [] if self._secret is None else self._secret.get()

    def is_stranger(self, transport: asyncio.BaseTransport) -> bool:
        """Whether the other end would need a secret, which this node does not have."""
        return self.lacks_secret and (self._distrusts_own_host or not _is_local(transport))

    def excuses(self, transport: asyncio.BaseTransport) -> bool:
        """Whether `--accept-unproven` lets the other end in without the secret.

        It must not open the port to hosts that were kept out before the node got its secret.
        """
        is_trusted = self._trusts_network or not self.keys or _is_local(transport)
        return self.accepts_unproven and is_trusted

    def info(self) -> list[dict[str, object]]:
        """Reload the files if they have changed, and describe them for monitoring."""
        found = [] if self._secret is None else [self._secret.info()]
        if self._contexts is not None:
            found.append({**self._contexts.info(), "expires": self._tls_contexts().expires})
        return found

    def ways(self) -> list[DialMode]:
        """The ways to open a connection, in the order in which to try them."""
        key = self.keys[0] if self.keys else b""
        ways = [DialMode(self.has_tls, key)]
        if self.accepts_plain:
            ways.append(DialMode(False, key))
        if self.accepts_unproven:
            ways.append(DialMode(False, b""))
        return list(dict.fromkeys(ways))

    def lead_out(self, opening: ClientHandshake) -> Tunnel:
        """Wrap an outgoing connection in TLS."""
        contexts, failed = self._tls_contexts(), opening.connection_lost
        above: ClientHandshake | Tunnel = opening
        if contexts.is_server_only:  # see MutualTunnel
            above = Tunnel(opening, contexts.server, self._buffer, is_server=True, failed=failed)
        return Tunnel(above, contexts.client, self._buffer, is_server=False, failed=failed)

    def lead_in(self, caller: Any, failed: Callable[[Exception | None], None]) -> Any:
        """Return the protocol for an accepted connection: `caller`, wrapped in TLS if enabled.

        Plaintext connections are passed through, so that `caller` can tell them what is required.
        """
        if not self.has_tls:
            return caller
        if self._handshakes is None:
            loop = asyncio.get_running_loop()
            self._handshakes = PendingHandshakes(loop, HANDSHAKES_MAX, HANDSHAKE_SECONDS_MAX)
        contexts = self._tls_contexts()
        return MutualTunnel(
            caller,
            contexts.server,
            self._buffer,
            verifier=contexts.client if contexts.is_verifying else None,
            handshakes=self._handshakes,
            failed=failed,
            is_plain_taken=True,
        )

    def _tls_contexts(self) -> NodeContexts:
        if self._contexts is None:
            raise ProtocolError("this node has no certificate for others")
        return self._contexts.get()


def _is_local(transport: asyncio.BaseTransport) -> bool:
    ends = (address_of(transport.get_extra_info(end)) for end in ("peername", "sockname"))
    return is_same_host(*ends)


def make_authenticator(
    settings: Settings, who: Callable[[], Principal], log: Callable[[int, str], None]
) -> Authenticator | None:
    """Build the `Authenticator` that the settings ask for, if any. Raises ConfigError."""
    is_needed = settings.has_secret or settings.has_tls or settings.lacks_secret
    return Authenticator(settings, who, log) if is_needed else None


class ServerHandshake:
    """The accepting side of the handshake."""

    def __init__(self, auth: Authenticator | None, transport: asyncio.BaseTransport) -> None:
        self._auth = auth
        self._tls: ssl.SSLObject | None = transport.get_extra_info("ssl_object")
        self._is_stranger = auth is not None and auth.is_stranger(transport)
        self._is_excused = auth is not None and auth.excuses(transport)
        self._nonces: list[bytes] = []
        self._caller = ""  # the authenticated caller, and the node it asked for
        self._wanted = ""
        self.is_proven = False

    @property
    def lack(self) -> str:
        """A message that tells the caller what it still lacks, or "" if it may proceed."""
        auth = self._auth
        if auth is None or self._is_excused:
            return ""
        if self._is_stranger:
            return STAYS_CLOSED
        if auth.has_tls and self._tls is None and not auth.accepts_plain:
            return NO_TLS
        if auth.keys and not self.is_proven:
            return NO_SECRET
        return ""

    @property
    def is_known(self) -> bool:
        """Whether the caller has presented every kind of credential that this node has."""
        auth = self._auth
        if auth is None:
            return False
        return (self._tls is not None or not auth.has_tls) and (self.is_proven or not auth.keys)

    def answer(self, frame: Frame) -> bytes:
        """The answer to PROVE or PROOF. Raises Unproven, or ProtocolError."""
        if frame.type == FrameType.PROVE and not self._nonces:
            return self._challenge(convert(frame.header, Prove, "a proof"))
        if frame.type == FrameType.PROOF and len(self._nonces) == 2 and not self.is_proven:
            return self._prove(convert(frame.header, Proof, "a proof"))
        raise ProtocolError("unexpected authentication message")

    def _challenge(self, prove: Prove) -> bytes:
        theirs = prove.nonce
        if prove.version != PROVING_VERSION or len(theirs) != NONCE_BYTES:
            raise ProtocolError("unsupported version of the authentication protocol")
        is_asked = self._auth is not None and bool(self._auth.keys)
        own = new_nonce() if is_asked else b""
        self._nonces = [theirs, own] if own else [theirs]
        return encode_frame(FrameType.CHALLENGE, {"nonce": own})

    def _prove(self, proof: Proof) -> bytes:
        auth = self._auth
        who, to = Principal(proof.cluster, proof.nid), proof.to
        keys = [] if auth is None else auth.keys
        nonces = bound_to(self._tls, self._nonces)
        key = key_of(keys, proof.code, CALLING, nonces, *who, to)
        if key is None or auth is None:
            in_between = "" if self._tls is None else ", or something in between ends TLS"
            raise Unproven(f"it has a different cluster secret{in_between}")
        me = auth.who()
        if to not in ("", me.nid):
            raise Unproven(f"there is node {me.nid}")
        self._caller, self._wanted, self.is_proven = who.nid, to, True
        return _proof(key, CALLED, nonces, me, who.nid)

    def check(self, caller: str, wanted: str) -> None:
        """Raise ProtocolError if a greeting names other nodes than the proof did."""
        if self.is_proven and (caller, wanted) != (self._caller, self._wanted):
            raise ProtocolError(
                "the greeting names a different node than the one that authenticated"
            )


def _proof(key: bytes, side: str, nonces: list[bytes], who: Principal, to: str) -> bytes:
    code = code_of(key, side, nonces, *who, to)
    return encode_frame(FrameType.PROOF, {**who._asdict(), "to": to, "code": code})


class ClientHandshake(ReplyProtocol):
    """The calling side of the handshake, which then hands the connection to `protocol`.

    `done` resolves to the transport, or to the reason for the failure.
    """

    def __init__(self, protocol: Any, auth: Authenticator, way: DialMode, to: str) -> None:
        super().__init__()
        self._protocol = protocol
        self._auth = auth
        self._to = to
        self._has_tls, self._key = way
        self._nonces: list[bytes] = []
        self._transport: Any = None
        loop = asyncio.get_running_loop()
        self.done: asyncio.Future[asyncio.Transport | Unproven] = loop.create_future()
        self.first: Any = auth.lead_out(self) if way.has_tls else self  # the outermost protocol

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        self._nonces = [new_nonce()]
        header = {"version": PROVING_VERSION, "nonce": self._nonces[0]}
        transport.write(encode_frame(FrameType.PROVE, header))

    def connection_lost(self, error: Exception | None) -> None:
        reason = reason_of(error)
        if self._has_tls and self._transport is None and not isinstance(error, ssl.SSLError):
            reason += STOPPING_OR_PLAIN
        self.fail(Unproven(reason))

    def fail(self, error: Exception) -> None:
        """Fail the handshake."""
        if not self.done.done():
            self.done.set_result(Unproven(str(error)))
        self.first = self._transport = None

    def on_frame(self, frame: Frame) -> None:
        if frame.type == FrameType.REFUSE:
            raise Unproven(convert(frame.header, Refusal, "a refusal").reason)
        if frame.type == FrameType.CHALLENGE and len(self._nonces) == 1:
            self._prove(convert(frame.header, Challenge, "a challenge").nonce)
        elif frame.type == FrameType.PROOF and len(self._nonces) > 1:
            cluster, nid, to, code = astuple(convert(frame.header, Proof, "a proof"))
            if to != self._auth.who().nid or not key_of(
                [self._key], code, CALLED, self._nonces, cluster, nid, to
            ):
                raise Unproven("it does not know the cluster secret")
            self._hand_over()
        else:
            raise ProtocolError("the called node sent an unexpected reply during authentication")

    def _prove(self, theirs: bytes) -> None:
        if theirs and not self._key:
            raise Unproven(NO_SECRET)
        if len(theirs) == NONCE_BYTES:
            tls = self._transport.get_extra_info("ssl_object")
            self._nonces = bound_to(tls, [*self._nonces, theirs])
            proof = _proof(self._key, CALLING, self._nonces, self._auth.who(), self._to)
            self._transport.write(proof)
        elif self._auth.accepts_unproven or not self._key:
            self._hand_over()
        else:
            raise Unproven("it has no cluster secret: give it the same --cluster-secret-file")

    def _hand_over(self) -> None:
        transport, protocol = self._transport, self._protocol
        self.first = self._transport = None
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        if not self.done.done():
            self.done.set_result(transport)
