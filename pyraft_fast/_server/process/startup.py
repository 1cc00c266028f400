"""Prepares a node's folder and ports, and warns about likely configuration mistakes.

This runs in the thread that starts the node, so a StartError reaches the caller. The warnings are
for mistakes that would otherwise show only later, such as a loopback address that leaves a node
which no other host can reach.
"""

import errno
import math
import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from pyraft_fast._base.limits import BULK_BYTES_MAX, LEADERLESS_SECONDS_MAX, MIB
from pyraft_fast._base.refusals import NodePortInUse
from pyraft_fast._config.address import ANYWHERE, OPTIONAL, for_both_families, host_of, is_loopback
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.unix_socket import listen_at
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import idle_nids
from pyraft_fast._storage.snapshot import remove_leftovers
from pyraft_fast.errors import StartError, StorageError

CLIENT_BACKLOG: Final = 511
PEER_BACKLOG: Final = 128
DRILL_WARNING: Final = (
    "this node has --drill: it stays alone, runs no leader tasks or timers, and hands out no jobs"
)


def make_folder(folder: str) -> None:
    """Create the folder and check that it is writable. Raises StartError."""
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
    except FileExistsError:
        raise StartError(f"{folder} is a file, not a folder") from None
    except OSError as error:
        raise StartError(f"cannot make folder {folder}: {error.strerror}") from None
    if not os.access(folder, os.W_OK | os.X_OK):
        raise StartError(f"folder {folder} is not writable by this user")


def clean_folder(folder: str, nid: str) -> None:
    """Remove half-written snapshots. The caller must hold the lock.

    Raises StartError if that fails, or if `pyraft-fast recover` was interrupted.
    """
    try:
        if any(mark in os.listdir(folder) for mark in names.recover_marks(nid)):
            raise StartError(
                f"`pyraft-fast recover` of node {nid} in {folder} was interrupted; run it again to "
                "finish it"
            )
        remove_leftovers(folder, nid)
    except StorageError as error:
        raise StartError(str(error)) from None
    except OSError as error:
        raise StartError(f"cannot list {folder}: {error.strerror}") from None


def config_warnings(settings: Settings) -> list[str]:
    """Return warnings about settings that work but are probably mistakes. Raises StartError."""
    return [
        *([DRILL_WARNING] if settings.drill else []),
        *_address_warnings(settings),
        *_failover_warnings(settings),
        *_limit_warnings(settings),
        *_empty_start_warnings(settings),
    ]


def _limit_warnings(settings: Settings) -> list[str]:
    """Warn of limits and restrictions that will not take effect as they are configured."""
    warnings = []

    # If the operator has not chosen maxclients, lowering it goes against no configuration.
    is_default = settings.clients_max == Settings.clients_max
    if settings.clients_allowed < settings.clients_max and not is_default:
        warnings.append(
            f"the limit of open files lowers maxclients from {settings.clients_max:,} to "
            f"{settings.clients_allowed:,}; raise it with `ulimit -n` or LimitNOFILE"
        )
    file = settings.acl_file
    if file and os.path.isfile(file) and not os.stat(file).st_size:
        warnings.append(f"{file} is empty, so it restricts nobody")
    if settings.bulk_bytes_max > BULK_BYTES_MAX:
        warnings.append(f"proto-max-bulk-len stays at {BULK_BYTES_MAX // MIB}mb, its maximum here")
    return warnings


def _empty_start_warnings(settings: Settings) -> list[str]:
    """Warn if a node without a log was probably meant to join a cluster. Raises StartError."""
    folder, nid = settings.folder, settings.nid
    try:
        files = os.listdir(folder) if os.path.exists(folder) else []
    except OSError as error:
        raise StartError(f"cannot list {folder}: {error.strerror}") from None
    if names.segments(files, nid):
        return []

    _refuse_swapped(settings, idle_nids(folder, files))
    if not settings.drill:
        _refuse_release_folder(folder)
    if not settings.alone_in_list:
        return []
    return [
        f"the member list names node {nid} itself and nobody else, so it founds a cluster of one; "
        "to join another one list a member of it with -e, and give this node an id of its own with "
        "-i"
    ]


def _refuse_release_folder(folder: str) -> None:
    """Raise StartError if a new node's folder lies in a release, which a deployment replaces.

    A release is the target of a link named `current`, either beside it or one level up, from which
    the program runs. A node that already has its data there still starts.
    """
    real = Path(os.path.realpath(folder))
    for release in (real, *real.parents):
        for link in (release.parent / "current", release.parent.parent / "current"):
            if not (os.path.islink(link) and os.path.realpath(link) == str(release)):
                continue
            places = map(os.path.realpath, sys.path)
            if any(Path(place).is_relative_to(release) for place in places):
                raise StartError(
                    f"{real} is in the release that {link} leads to, so the next release would "
                    "start without the data. Give --dir (in code: folder=) a path outside of "
                    "your releases. If an earlier release has the node's files, move them there"
                )


def _refuse_swapped(settings: Settings, idle: list[str]) -> None:
    """Raise StartError if an empty node was given the folder of another listed member."""
    folder, nid = settings.folder, settings.nid
    for other, address in settings.others:
        if other in idle:
            raise StartError(
                f"{folder} has the files of node {other}, which the list says is at {address}, and "
                f"none of node {nid}. If folders were swapped, give each node its own; if node "
                f"{nid} is to start without data, give it an empty folder"
            )


def _failover_warnings(settings: Settings) -> list[str]:
    """Warn if commands would time out before an election can replace a dead leader.

    We do not extend their wait ourselves. Redis clients resend a write that outlasts their own
    timeout, so the operator has to raise both.
    """
    failover_seconds = 2 * settings.election_ms[1] / 1000  # the first vote may be split
    # Commands wait LEADERLESS_SECONDS_MAX for a leader anyway, and `--failover-wait` adds to that.
    needed_seconds = math.ceil(failover_seconds - LEADERLESS_SECONDS_MAX)
    if settings.failover_wait_seconds >= needed_seconds:
        return []
    return [
        "with this --election-ms, commands may fail before a dead leader is replaced; add "
        f"--failover-wait {needed_seconds}, and raise the timeouts of your clients by as much"
    ]


def _address_warnings(settings: Settings) -> list[str]:
    """Return warnings if other nodes cannot reach the advertised address.

    That is `settings.addr` (`-a`), whereas `bind_host` is where we listen. ANYWHERE has wildcards
    such as 0.0.0.0. A host that begins with a digit is taken for an IP address.
    """
    host = host_of(settings.addr)
    if host in ANYWHERE or (is_loopback(host) and _lists_other_machines(settings)):
        listening = f", and --bind {host} to listen everywhere" if host in ANYWHERE else ""
        return [
            f"other nodes are told to reach this one at {settings.addr}, which to them means their "
            f"own host; give an address of this host with -a{listening}"
        ]
    if not is_loopback(settings.bind_host) and is_loopback(resolve_host(settings.bind_host)):
        return [
            f"{settings.bind_host} resolves to a loopback address (see /etc/hosts), so nobody "
            "else can reach this node; give an address of this host with -a, or add "
            "--bind 0.0.0.0 to listen everywhere"
        ]
    if is_loopback(settings.bind_host) and host[0].isdigit() and not is_loopback(host):
        return [
            f"other nodes are told to reach this one at {settings.addr}, but it listens only on "
            f"{settings.bind}; add {host} to the addresses to bind"
        ]
    return []


def _lists_other_machines(settings: Settings) -> bool:
    """Whether another member has a non-loopback IP address. A name might stand for loopback."""
    hosts = [host_of(address) for _, address in settings.others]
    return any(host[:1].isdigit() and not is_loopback(host) for host in hosts)


def resolve_host(host: str) -> str:
    """The IP that `listen` would bind for `host`, or "" if it does not resolve."""
    try:
        return str(_address_info(host, 0)[-1][0])
    except OSError:
        return ""


def _address_info(host: str, port: int) -> tuple[Any, ...]:
    """Family, type, protocol, name and address for a listening socket. Raises OSError."""
    found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    # Prefer IPv4: `localhost` may resolve to both, and redis-cli connects to 127.0.0.1.
    return min(found, key=lambda info: info[0] != socket.AF_INET)


def listen_for_node(settings: Settings) -> Iterator[socket.socket]:
    """Yield the main listener for clients, the one for other nodes, and any others for clients.

    Raises StartError.
    """
    if settings.is_unix_only:
        yield _listen_at_socket(settings)
        yield socket.socket()  # consensus takes a descriptor, but does not listen on this one
        return

    main, port, binds = settings.bind_host, settings.port, settings.binds

    # With several addresses, `::` must leave IPv4 alone, or it would collide with the others. The
    # port for other nodes is bound only on `main`, so it has nothing to collide with.
    is_alone = len(binds) == 1
    yield listen(main, port, CLIENT_BACKLOG, "for clients", has_both_families=is_alone)
    peer_port = port + 1 if port else 0  # port 0: any two free ports, for tests
    yield listen(main, peer_port, PEER_BACKLOG, "for other nodes")

    # Skip a second name of one address, as in `localhost 127.0.0.1`. Also skip an optional address,
    # written as in `-::1`, if this host does not have it. `main` is bound already, and is listed
    # so that it gets its TLS port and its other names are skipped.
    hosts = [main, *(address.removeprefix(OPTIONAL) for address in binds)]
    taken: set[str] = set()
    for host in hosts:
        address = resolve_host(host) or host
        if address in taken or (OPTIONAL + host in binds and host != main and not _can_bind(host)):
            continue
        taken.add(address)
        if host != main:
            yield listen(host, port, CLIENT_BACKLOG, "for clients", has_both_families=False)

        # If the two ports are equal, the ordinary listener for clients speaks TLS.
        if settings.tls_port and settings.tls_port != port:
            yield listen(host, settings.tls_port, CLIENT_BACKLOG, "for TLS", "--tls-port", is_alone)

    if settings.unix_socket:
        yield _listen_at_socket(settings)


def _listen_at_socket(settings: Settings) -> socket.socket:
    return listen_at(str(settings.unix_socket), int(settings.unix_socket_mode, 8), CLIENT_BACKLOG)


def _can_bind(host: str) -> bool:
    try:
        family, kind, protocol, _, where = _address_info(host, 0)
        with socket.socket(family, kind, protocol) as probe:
            probe.bind(where)
    except OSError:
        return False
    return True


def listen(
    host: str,
    port: int,
    backlog: int,
    purpose: str,
    flag: str = "-a",
    has_both_families: bool = True,
) -> socket.socket:
    """A non-blocking listening socket; raises StartError naming the port and what to do.

    With `has_both_families`, the host `::` takes IPv4 clients too.
    """
    if has_both_families:
        host = for_both_families(host)
    try:
        family, kind, protocol, _, where = _address_info(host, port)
        listener = socket.socket(family, kind, protocol)
    except OSError as error:
        raise StartError(f"cannot listen on {host}:{port}: {error.strerror}") from None
    try:
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not has_both_families)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(where)
        listener.listen(backlog)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        raise _bind_error(error, host, port, purpose, flag) from None
    return listener


def _bind_error(error: OSError, host: str, port: int, purpose: str, flag: str) -> StartError:
    """Explain why a port cannot be bound. `flag` is the one that chooses this port."""
    if error.errno == errno.EADDRINUSE:
        hint = f"is in use; stop the program that holds it or choose another port with {flag}"
    elif error.errno == errno.EADDRNOTAVAIL:
        hint = f"cannot be bound: {host} is not an address of this host; see --bind"
    else:
        hint = f"cannot be bound: {error.strerror}"
    # This class lets callers recognize that one of the node's two main ports is taken.
    kind = NodePortInUse if error.errno == errno.EADDRINUSE and flag == "-a" else StartError
    return kind(f"port {port} ({purpose}) on {host} {hint}")
