"""Keeps a node closed until it is opened.

Clients on other hosts need a password or a user, as in Redis' protected mode. Nodes on other hosts
need the cluster secret, which `_consensus.transport.handshake` checks on each connection. TLS
covers all ports. This module refuses a start that contradicts those rules, and judges clients.
"""

import os
from typing import Final

from pyraft_fast._commands.acl.configured import has_user_lines
from pyraft_fast._config.address import (
    OPTIONAL,
    host_of,
    is_loopback,
    is_other_host,
    is_same_host,
    split_list,
)
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.secrets import ADD_SECRET, login_bypassed, secret_missing
from pyraft_fast._server.process.startup import resolve_host
from pyraft_fast.errors import ConfigError, Denied

DOCKER_MARK: Final = "/.dockerenv"  # Podman and others set the variable `container` instead
# Redis' clients know the first words.
DENIED: Final = (
    "Redis is running in protected mode because no password is set, so clients on other hosts are "
    "refused. Start the node with --requirepass-file FILE, or with --insecure and without "
    "`protected-mode yes` if you trust the network"
)
DENIED_IN_CONTAINER: Final = (
    "Redis is running in protected mode because no password is set, so clients outside its "
    "container are refused. Start it with a password, as in: docker run "
    '-p 5010:5010 -e PYRAFT_FAST_REQUIREPASS="$PASSWORD" pyraft-fast'
)


def check_closed(settings: Settings, lets_in: bool) -> list[str]:
    """Return what an operator should know about other hosts. Raises ConfigError.

    `lets_in` means that the user `default` needs no password. This may close the port for nodes.
    """
    is_reachable = not all(_is_private(host.removeprefix(OPTIONAL)) for host in settings.binds)
    if not settings.insecure:
        _refuse_plain_port(settings, is_reachable)
    if settings.lacks_secret:
        _refuse_members(settings, is_reachable)
    _protect_port_for_nodes(settings)

    warnings = []
    has_node_login = settings.has_secret or settings.tls_cluster or settings.admits_no_nodes
    if settings.accept_unproven:
        warnings.append(
            "--accept-unproven lets nodes connect without authentication; when all nodes have "
            "their secret or certificate, start this one without it"
        )
    elif settings.insecure and not (has_node_login or _is_private(settings.bind_host)):
        warnings.append(
            f"--insecure lets any host join as a node on port {settings.port + 1}, and take all "
            "data; to stop that, give all nodes the same --cluster-secret-file"
        )
    if settings.insecure and settings.tls_port and not settings.tls_cluster:
        warnings.append("--insecure lets nodes connect without TLS; remove it once all have that")
    if is_reachable and lets_in and not settings.protected:
        warnings.append(
            f"any host that can connect to port {settings.port} can read and change all data; to "
            "stop that, set a password with --requirepass-file"
        )
    return warnings


def _refuse_plain_port(settings: Settings, is_reachable: bool) -> None:
    if settings.tls_cert_file and settings.tls_port is None and not settings.tls_cluster:
        raise ConfigError(
            "this node has a certificate, but nothing turns on TLS; add "
            f"--tls-port {settings.port}, or --tls-port 0 to run without it"
        )
    # Clients' certificates would mean nothing beside a plain port, even on this host.
    if settings.tls_port == settings.port:
        return
    if settings.tls_port or (settings.tls_cluster and is_reachable):
        raise ConfigError(
            f"this node has TLS, but port {settings.port} would serve all data without it; start "
            f"it with --tls-port {settings.port}, or with `port 0` in a redis.conf. While clients "
            "still need the plain port, add --insecure"
        )


def _refuse_members(settings: Settings, is_reachable: bool) -> None:
    """Raise ConfigError if a node without a secret is told of members that it must not trust."""
    listed = [address for _, address in settings.others]
    listed += split_list(settings.group_seeds) if settings.group_seeds else []
    if settings.tls_port and (listed or settings.group_count > 1):
        raise ConfigError(
            f"with TLS alone, the certificate of any client would make a node; {ADD_SECRET}"
        )
    for address in listed:
        is_other = is_other_host(host_of(address))
        # The names of containers resolve only once those run.
        if is_other or (is_other is None and is_reachable):
            raise ConfigError(secret_missing(address))


def _protect_port_for_nodes(settings: Settings) -> None:
    """If the settings keep some clients out, keep them from joining as a node too.

    Raises ConfigError if the node expects others, which then need a secret. `--insecure` waives
    that only for such a node: a single one may have that flag for a plain port beside TLS.
    """
    has_login = settings.password is not None or settings.acl_file or has_user_lines(settings)
    if settings.has_secret or settings.accept_unproven or not has_login:
        return
    has_groups = settings.group_count > 1 or settings.group_number is not None
    if not (settings.ensemble or settings.alone_in_list or has_groups):
        settings.close_port_for_nodes()
    elif not settings.insecure:
        raise ConfigError(login_bypassed(settings.port))


def _is_private(host: str) -> bool:
    return is_loopback(host) or is_loopback(resolve_host(host))


def refuse_stranger(settings: Settings, lets_in: bool, peer: str, local: str) -> Denied | None:
    """Return the error for a client that may not be `default` without a password, or None.

    `lets_in` means that this user has none. `peer` and `local` are the two ends of the connection.
    A client's certificate takes no password's place, since its authority may sign for anybody.
    """
    if settings.protected and lets_in and not is_same_host(peer, local):
        is_in_container = "container" in os.environ or os.path.exists(DOCKER_MARK)
        return Denied(DENIED_IN_CONTAINER if is_in_container else DENIED)
    return None
