"""The secret that the nodes of a cluster share, and the codes that prove a node knows it.

Each side draws a nonce and receives an HMAC of both nonces. The code also covers the caller, the
called node and which of them made it, so it cannot be passed to a third node or sent back. With
TLS it covers the connection too, so nobody can relay it between two connections of their own.

A secret may have several lines. A node uses the first and accepts all of them, which lets an
operator rotate the secret while any two nodes always have one line in common.

Comment lines are skipped, since anybody could guess "# Ansible managed". A generated secret may
begin with "#" too, so a single word that stands alone is taken as the secret.
"""

import hmac
import os
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from pyraft_fast._config.passwords import (
    SAVE_AS_UTF8,
    check_text,
    is_comment,
    is_surely_comment,
    lines_of,
    read_text,
)
from pyraft_fast._config.settings import Settings
from pyraft_fast._config.templates import UNEXPANDED, is_placeholder
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast.errors import ConfigError, broken

NONCE_BYTES: Final = 32
CODE_BYTES: Final = 32  # of SHA-256
CHARACTERS_MIN: Final = 16
LINES_MAX: Final = 8
RECIPE: Final = "openssl rand -hex 32"
CALLING: Final = "calling"
CALLED: Final = "called"
# Release 0.12 binds a code to TLS only if both nonces begin like this.
CAN_BIND: Final = b"can bind"
ADD_SECRET: Final = (
    f"make a secret with `{RECIPE} > secret`, and start all nodes with --cluster-secret-file "
    "secret. If the cluster runs without one so far, add --accept-unproven until all nodes have "
    "it. If you trust the network, --insecure needs no secret"
)


type Secret = list[bytes]  # the keys that a node accepts; it calls others with the first


def watch_secret(what: str, settings: Settings, warn: Callable[[str], None]) -> Reloadable[Secret]:
    """The secret that the settings name, reloaded when its file changes. Raises ConfigError."""
    load = partial(read_secret, settings.cluster_secret, settings.cluster_secret_file)
    return Reloadable(what, load, _check_successor, lambda: [settings.cluster_secret_file], warn)


def _check_successor(old: Secret, new: Secret) -> None:
    """Raise ConfigError if `new` looks like a half-written copy of the secret."""
    for key in set(new) - set(old):
        if any(dropped.startswith(key) for dropped in set(old) - set(new)):
            raise ConfigError("its file is incomplete: it ends in the middle of a secret")


def read_secret(text: str | None, file: str | None) -> Secret:
    """Read a secret from `text`, or else from `file`. Raises ConfigError."""
    if text is None and file is not None:
        text = read_text(file, remedy=f"{SAVE_AS_UTF8}, or make a secret with: {RECIPE}")
    where = "the cluster secret" if file is None else file
    lines = lines_of(check_text(text or "", where))
    if any(map(is_placeholder, lines)):
        raise ConfigError(f"{where} is empty quotes or {UNEXPANDED}; make a secret with: {RECIPE}")
    is_skipped = is_comment if len(lines) > 1 else is_surely_comment
    found = [line.encode() for line in lines if not is_skipped(line)]
    if not found:
        problem = "has only comments" if lines else "is empty"
        raise ConfigError(f"{where} {problem}; make a secret with: {RECIPE}")
    if min(map(len, found)) < CHARACTERS_MIN:
        raise ConfigError(
            f"{where} has a secret of fewer than {CHARACTERS_MIN} characters, which could be "
            f"guessed; make one with: {RECIPE}"
        )
    if len(found) > LINES_MAX:
        raise ConfigError(f"{where} has more than {LINES_MAX} lines")
    return found


def check_secret(text: str | None, file: str | None) -> list[str]:
    """Return the warnings about the secret that `read_secret` finds. Raises ConfigError."""
    keys, where = read_secret(text, file), file or "the cluster secret"
    if len(keys) > 1:  # This also catches a heading in a form that we do not know.
        return [
            f"{where} has {len(keys)} secrets, one on each line, and any of them lets a node in; "
            "keep only one unless you are rotating it"
        ]
    return []


def secret_missing(address: str) -> str:
    """Say why a node without a secret will not work with the member at `address`."""
    return f"the member at {address} is on another host, which needs a cluster secret; {ADD_SECRET}"


def login_bypassed(port: int) -> str:
    """Say why a node with a password or users will not work with others without a secret."""
    return (
        f"clients must log in at port {port}, but without a cluster secret anybody could join as a "
        f"node at port {port + 1}; {ADD_SECRET} on nodes that list their members with -e"
    )


def new_nonce() -> bytes:
    """Draw this side's nonce for one connection."""
    return CAN_BIND + os.urandom(NONCE_BYTES - len(CAN_BIND))


def bound_to(tls: ssl.SSLObject | None, nonces: Sequence[bytes]) -> list[bytes]:
    """Return both nonces, followed by what identifies the TLS connection if there is one."""
    if tls is None:
        return [*nonces]
    # This is the Finished message, which depends on the whole handshake and its keys.
    binding = tls.get_channel_binding("tls-unique")
    if not binding:
        raise broken("a connection that carries data has finished its TLS handshake")
    return [*nonces, binding]


def code_of(key: bytes, side: str, nonces: Sequence[bytes], *fields: object) -> bytes:
    """Return the code of `side` for the result of `bound_to` and the fields."""
    parts = [b"pyraft-fast link", side.encode(), *nonces]
    parts += [str(field).encode("utf-8", "surrogateescape") for field in fields]
    text = b"".join(len(part).to_bytes(4, "little") + part for part in parts)
    return hmac.digest(key, text, "sha256")


def key_of(
    keys: Sequence[bytes], code: bytes, side: str, nonces: Sequence[bytes], *fields: object
) -> bytes | None:
    """Return the key that `code` was made with, or None if it is none of `keys`."""
    found = None
    for key in keys:  # try them all, so that timing reveals nothing
        if hmac.compare_digest(code_of(key, side, nonces, *fields), code):
            found = key
    return found
