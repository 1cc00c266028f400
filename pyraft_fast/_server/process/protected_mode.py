"""Guards against a node that is open to the network by mistake.

A node has two ports to protect: the clients' port needs a password or certificates, and the next
one, for other nodes, needs a secret or certificates. At the start we warn if either is reachable
without. With `--protected`, as in Redis' protected mode, clients from other hosts are also refused
as long as there is no password.
"""

from pyraft_fast._config.address import OPTIONAL, is_loopback
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.startup import host_of, resolve_host
from pyraft_fast.errors import Denied


def exposure(settings: Settings, lets_in: bool = True) -> list[str]:
    """Return a warning for each way that strangers could access the node.

    `lets_in` means that the user `default` needs no password.
    """
    warnings = []
    if settings.has_peer_auth and settings.accept_unproven:
        warnings.append(
            "--accept-unproven lets nodes connect without authentication; when all nodes have "
            "their secret or certificate, start this one without it"
        )
    if all(_is_private(host.removeprefix(OPTIONAL)) for host in settings.binds):
        return warnings

    if lets_in and _lets_anyone_in(settings) and not settings.protected:
        warnings.append(
            f"other hosts can reach port {settings.port}, and it needs no password, so anyone "
            "can read and change all data. Set one with --requirepass, or keep other hosts out "
            "with --protected"
        )
    if not (settings.has_peer_auth or _is_private(settings.bind_host)):
        warnings.append(
            f"other hosts can reach port {settings.port + 1}, so anyone can act as a node of "
            "this cluster: give all nodes the same --cluster-secret-file"
        )
    return warnings


def _is_private(host: str) -> bool:
    return is_loopback(host) or is_loopback(resolve_host(host))


def _lets_anyone_in(settings: Settings) -> bool:
    """Whether the settings demand neither `--requirepass` nor a certificate on the main port.

    An ACL rule may still disable the user `default` or give it a password, so check `lets_in` too.
    """
    # If TLS has a port of its own, the main port still takes clients without a certificate.
    is_certified = settings.tls_port == settings.port and settings.tls_auth_clients == "yes"
    return settings.password is None and not is_certified


def refuse_stranger(settings: Settings, lets_in: bool, peer: str, local: str) -> Denied | None:
    """Return Redis' error for a client that protected mode keeps out, or None.

    `lets_in` means that the user `default` needs no password. `peer` and `local` are the two ends
    of the connection. A node on 10.0.0.1 does not listen on loopback, so clients on its machine
    connect from 10.0.0.1 to 10.0.0.1. A connection whose ends have the same IP address therefore
    counts as local.

    Unlike in `exposure`, client certificates do not take the place of a password here.
    """
    host = host_of(peer)
    if not (settings.protected and lets_in):
        return None
    is_same_host = host != "" and host == host_of(local)
    if is_loopback(host) or is_same_host:
        return None
    return Denied(
        "Redis is running in protected mode because protected mode is enabled and no password is "
        "set for the default user. In this mode connections are only accepted from the node's own "
        "host. If you want to connect from external computers, start the node with "
        "--requirepass, or without --protected, or send 'CONFIG SET protected-mode no' from the "
        "host that it runs on."
    )
