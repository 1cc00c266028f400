"""How the nodes of different groups prove to each other that they belong to the cluster.

They meet on the client port, where users can change at any time. So they use the cluster secret:

    RAFT.LINK HELLO nonce     answered with the called node's nonce, or "" if it has no secret
    RAFT.LINK PROVE code      answered with the called node's code

Without a secret, a caller needs the rights of an unrestricted client.
"""

import ssl
from collections.abc import Awaitable, Callable
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import NodeContexts, watch_node_contexts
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
from pyraft_fast._store.words import raw
from pyraft_fast.errors import NoAuth

PURPOSE: Final = "groups"  # keeps these codes from being valid on the port for nodes
ADVICE: Final = "give the nodes of all groups the same --cluster-secret-file"


class ProofState:
    """How far one incoming connection has got."""

    def __init__(self, nonce: bytes, tls: ssl.SSLObject | None) -> None:
        self.nonces = bound_to(tls, [nonce[:NONCE_BYTES], new_nonce()])
        self.holds = False


class Trust:
    """One node's secret and certificates, which are reloaded when their files change."""

    def __init__(self, settings: Settings, warn: Callable[[str], None]) -> None:
        self._is_optional = settings.accept_unproven or not settings.has_secret
        self._secret: Reloadable[Secret] | None = None
        self._contexts: Reloadable[NodeContexts] | None = None
        if settings.has_secret:
            self._secret = watch_secret("secret for other groups", settings, warn)
        if settings.tls_port == settings.port:
            self._contexts = watch_node_contexts("certificate for other groups", settings, warn)

    @property
    def context(self) -> ssl.SSLContext | None:
        """The TLS context for calling another group."""
        return None if self._contexts is None else self._contexts.get().client

    async def introduce(
        self, ask: Callable[..., Awaitable[Any]], tls: ssl.SSLObject | None
    ) -> None:
        """Run the calling side. Raises RaftException or OSError."""
        if self._secret is None:
            return
        nonce = new_nonce()
        theirs, secret = await ask("HELLO", nonce), self._secret.get()
        if not theirs and self._is_optional:
            return
        nonces = bound_to(tls, [nonce, theirs])
        code = await ask("PROVE", code_of(secret[0], CALLING, nonces, PURPOSE))
        if key_of(secret, code, CALLED, nonces, PURPOSE) is None:
            raise NoAuth(f"the called node has another secret; {ADVICE}")

    def challenge(self, proof: ProofState) -> bytes:
        """Answer HELLO."""
        return b"" if self._secret is None else proof.nonces[1]

    def verify(self, proof: ProofState | None, code: str) -> bytes:
        """Answer PROVE. Raises NoAuth."""
        if proof is not None and self._secret is not None:
            key = key_of(self._secret.get(), raw(code), CALLING, proof.nonces, PURPOSE)
            if key is not None:
                proof.holds = True
                return code_of(key, CALLED, proof.nonces, PURPOSE)
        raise NoAuth(f"the secrets differ; {ADVICE}")

    def check(self, proof: ProofState | None, is_admin: bool) -> None:
        """Raise NoAuth unless a connection may make calls."""
        if not ((proof is not None and proof.holds) or (self._is_optional and is_admin)):
            raise NoAuth(f"RAFT.LINK is for nodes of this cluster; {ADVICE}")
