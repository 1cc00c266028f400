"""Parse addresses (`ip:port`, `host:port`, `[v6]:port`, `:port`) and member lists.

Host names are resolved when a connection is made, not here. If a restarted pod has a new address or
a name does not exist yet, the next attempt picks up the change.
"""

import contextlib
import fcntl
import ipaddress
import re
import socket
import struct
from collections.abc import Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from pyraft_fast._base.limits import NID_BYTES_MAX
from pyraft_fast._config.urls import REDIS_SCHEMES, UNIX, escape_credentials, parse_url
from pyraft_fast.errors import ConfigError

TEMP_PREFIX = "__TEMP_"  # pyraft's name for a listed member whose id is not known yet
ROUTES: Final = "/proc/net/route"
ASK_ADDRESS: Final = 0x8915  # SIOCGIFADDR of Linux
PORT_TRIES_MAX: Final = 100
DISCARD_PORT: Final = 9  # any port would do for asking about a route
BINDS_MAX: Final = 16  # as in Redis
ANYWHERE: Final = frozenset({"0.0.0.0", "::"})  # valid for binding, but not as an address
OPTIONAL: Final = "-"  # as in `--bind -::1`: skip this address if the host does not have it
# A node's flags also take the URLs of Kubernetes' variables, of etcd's lists and of a status page.
SCHEMES: Final = REDIS_SCHEMES | dict.fromkeys(("tcp", "http", "https"))


class Address(NamedTuple):
    """A host name or IP and a TCP port (1 to 65534: the peer port is one above).

    A client may also have the path of a Unix socket as `host`, with port 0.
    """

    host: str
    port: int

    def __str__(self) -> str:
        if self.is_unix:
            return UNIX + quote(self.host, errors="surrogateescape")
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_unix(self) -> bool:
        return self.host.startswith("/")

    @property
    def peer(self) -> Address:
        """The address at which the same node listens for other nodes."""
        return Address(self.host, self.port + 1)


def address_of(where: object) -> str:
    """Format one end of a socket as text. Like Redis, it gives a Unix socket's path port 0."""
    if isinstance(where, str) and where:
        return f"{where}:0"
    if not isinstance(where, tuple):
        return ""
    # A listener on `::` sees the IPv4 client 10.0.0.1 as ::ffff:10.0.0.1.
    host, port = where[:2]
    return str(Address(host.removeprefix("::ffff:") if "." in host else host, port))


def host_of(address: str) -> str:
    """The host in HOST:PORT."""
    return address.rpartition(":")[0].strip("[]")


def for_both_families(host: str) -> str:
    """The host to bind if `::` is to mean every address, even where the kernel lacks IPv6."""
    return "0.0.0.0" if host == "::" and not socket.has_dualstack_ipv6() else host


def parse_address(text: str, default_host: str | None = None) -> Address:
    """Parse `host:port` or `[v6]:port`.

    A bare `:port` means `default_host`, or this host. Raises ConfigError for anything else.
    """
    if not isinstance(text, str):
        raise ConfigError(f"address {text!r} must be a str: HOST:PORT")
    if may_hold_password(text):
        raise ConfigError("an address is not HOST:PORT (not shown, since it may hold a password)")
    host, colon, digits = text.strip().rpartition(":")
    if not colon or not digits.isascii() or not digits.isdigit():
        raise ConfigError(f"address {text!r} is not HOST:PORT")
    port = int(digits)
    if not 1 <= port <= 65534:
        raise ConfigError(f"port {port} in {text!r} is outside 1 to 65534 (port + 1 is used too)")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ConfigError(f"address {text!r}: write an IPv6 address as [ADDRESS]:PORT")
    if not host:
        host = default_host if default_host is not None else own_host()
    return Address(host, port)


def may_hold_password(text: str) -> bool:
    """Whether `text` looks like a URL or a part of one. Messages must not quote such a text."""
    return "://" in text or "@" in text


def without_url(text: str) -> str:
    """Replace a URL at the end of `text`, as in 1/redis://host/0, with HOST:PORT.

    Raises ConfigError if it is malformed.
    """
    start = re.search(r"\w+://", text)
    if start is None:
        return text.strip()
    url = parse_url(text[start.start() :], SCHEMES)
    return f"{text[: start.start()].strip()}{Address(url.host, url.port)}"


def split_list(text: str) -> list[str]:
    """Split a list at commas, semicolons and white space, and reduce URLs to HOST:PORT.

    Raises ConfigError if it is empty, which usually comes from a variable that was not set.
    """
    entries = re.findall(r"""[^\s,;"']+""", escape_credentials(text))
    if not entries:
        raise ConfigError("the list of addresses is empty")
    return [without_url(entry) for entry in entries]


def parse_binds(text: str) -> list[str]:
    """Parse the hosts to listen on, also in Redis' notation: `127.0.0.1 -::1`, `* -::*`.

    Optional ones keep their `OPTIONAL` mark. Raises ConfigError.
    """
    if may_hold_password(text):
        raise ConfigError("give only the hosts to listen on, not a URL")

    found: dict[str, str] = {}
    for entry in split_list(text):
        mark = OPTIONAL if entry.startswith(OPTIONAL) else ""
        host = re.sub(r"^\[(.*)\]$", r"\1", entry.removeprefix(OPTIONAL))
        host = {"*": "0.0.0.0", "::*": "::"}.get(host, host)
        if not re.fullmatch(r"\w[\w.-]*", host):
            try:
                host = str(ipaddress.IPv6Address(host))
            except ValueError:
                raise ConfigError(
                    f"{entry!r:.100} is not an IP address or a host name; the port belongs in -a"
                ) from None
        found.setdefault(host, mark + host)
    if len(found) > BINDS_MAX:
        raise ConfigError(f"a node listens on at most {BINDS_MAX} addresses")

    # A port cannot be bound both on one address and on all of them. So we drop a host if the
    # wildcard of its family is listed too: `127.0.0.1 0.0.0.0` becomes `0.0.0.0`.
    everywhere = {host: "::" if ":" in host else "0.0.0.0" for host in found.keys() - ANYWHERE}
    return [marked for host, marked in found.items() if everywhere.get(host) not in found]


def main_host(binds: list[str], advertised: str) -> str:
    """Choose the one of `binds` at which other nodes arrive when they dial `advertised`.

    That is the advertised host itself, or else the wildcard of its family. Failing both, we prefer
    a host that is loopback exactly if the advertised one is, and then one that is not optional.
    """
    required_first = sorted(binds, key=lambda host: host.startswith(OPTIONAL))
    hosts = [host.removeprefix(OPTIONAL) for host in required_first]
    for wanted in (advertised, "::" if ":" in advertised else "0.0.0.0"):
        if wanted in hosts:
            return wanted
    return min(hosts, key=lambda host: is_loopback(host) != is_loopback(advertised))


class GuessedAddress(str):
    """A "host:port" address whose host we filled in, because only the port was given."""


def read_address(text: str) -> str:
    """Read the address of this node as "host:port"; see `parse_address`.

    Port 0 stands for any free one, for tests.
    """
    if isinstance(text, str) and "://" in text:
        text = without_url(text)
    if isinstance(text, str) and text.strip().endswith(":0"):
        stem = text.strip().removesuffix("0")
        host = parse_address(f"{stem}1").host  # it would refuse port 0
        text = f"{stem}{_reserve_ports(host)}"
    address = str(parse_address(text))
    return GuessedAddress(address) if text.strip().startswith(":") else address


def _reserve_ports(host: str) -> int:
    """Find a free port whose successor is free too. Raises ConfigError."""
    for _ in range(PORT_TRIES_MAX):
        try:
            port = _reserve_port(host, 0)
        except OSError as error:
            raise ConfigError(f"cannot find a free port on {host}: {error.strerror}") from None
        with contextlib.suppress(OSError, OverflowError):
            return _reserve_port(host, port + 1) - 1
    raise ConfigError(f"cannot find two free ports in a row on {host}")


def _reserve_port(host: str, port: int) -> int:
    """Reserve `port`, or any free one for 0, and return it. Raises OSError if it is taken.

    If we merely closed the socket, another process could get the port before the node binds it. So
    we connect to it and close the accepted end first, which leaves it in TIME_WAIT. For a minute
    the kernel gives it to nobody by chance, but a node can bind it with SO_REUSEADDR.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family) as listener:
        listener.bind((host, port))  # without SO_REUSEADDR, so it fails if the port is reserved
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.listen()
        where = listener.getsockname()
        with socket.create_connection(where[:2], 1.0):
            listener.accept()[0].close()
    return int(where[1])


def own_host() -> str:
    """Guess the IP address at which other hosts reach this one.

    Normally the host name resolves to it. If that gives a loopback address (127.0.1.1 on Debian) or
    one that now belongs to another host, we use the address of the outward interface. The last
    resorts are the resolved address and then the name itself.
    """
    name = socket.gethostname()
    try:
        found = str(socket.gethostbyname(name))
    except OSError:
        found = ""
    if found and not is_loopback(found) and _is_local(found):
        return found
    return _outward_host() or found or name


def _is_local(host: str) -> bool:
    """Whether this IPv4 address belongs to this host."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((host, 0))
        except OSError:
            return False
    return True


def is_loopback(host: str) -> bool:
    """Whether `host` is a loopback address or `localhost`."""
    return host.startswith("127.") or host in ("::1", "localhost")


def is_same_host(peer: str, local: str) -> bool:
    """Whether a connection stays on this host, given both its ends as HOST:PORT.

    A node on 10.0.0.1 does not listen on loopback, so its own host calls it from 10.0.0.1.
    """
    host = host_of(peer)
    return is_loopback(host) or (host != "" and host == host_of(local))


def is_other_host(host: str) -> bool | None:
    """Whether a name or IP address leads to another host. None if it cannot be resolved yet."""
    try:
        found = socket.getaddrinfo(host, DISCARD_PORT, type=socket.SOCK_DGRAM)
    except OSError, UnicodeError:
        return None
    return not all(_stays_here(family, where) for family, *_, where in found)


def _stays_here(family: int, where: tuple[Any, ...]) -> bool:
    """Ask the kernel from which address it would send to `where`. This sends nothing."""
    if is_loopback(where[0]):
        return True
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(where)
            return is_same_host(address_of(probe.getpeername()), address_of(probe.getsockname()))
    except OSError:  # there is no route
        return False


def _outward_host() -> str:
    """The IPv4 address of the default route's interface, or of the only interface, or else ""."""
    default = ""
    others: list[str] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        outward = _default_interface()
        for _, name in socket.if_nameindex():
            request = struct.pack("256s", name.encode())
            try:
                answer = fcntl.ioctl(asked.fileno(), ASK_ADDRESS, request)
            except OSError:  # no IPv4 address
                continue
            host = socket.inet_ntoa(answer[20:24])  # `sin_addr` within `struct ifreq`
            if name == outward:
                default = host
            elif not is_loopback(host):
                others.append(host)
    return default or (others[0] if len(others) == 1 else "")


def _default_interface() -> str:
    """Return the interface of the default route with the lowest metric, or ""."""
    try:
        with open(ROUTES, encoding="ascii") as file:
            routes = [line.split() for line in file.readlines()[1:]]
    except OSError:
        return ""

    # The columns are 0: interface, 1: destination, 6: metric and 7: mask.
    ways = [(int(route[6]), route[0]) for route in routes if route[1] == route[7] == "00000000"]
    return min(ways, default=(0, ""))[1]


def check_nid(nid: str) -> str:
    """Return `nid`, or raise ConfigError if it cannot be printed or used in a file name."""
    if not isinstance(nid, str):
        raise ConfigError(f"node id {nid!r} must be a str")
    if "://" in nid:
        raise ConfigError("a node id cannot be a URL; the address belongs in -a")
    if not nid or len(nid.encode("utf-8", "surrogateescape")) > NID_BYTES_MAX:
        raise ConfigError(f"node id {nid!r} must have 1 to {NID_BYTES_MAX} bytes")
    if not nid.isprintable() or "/" in nid or "," in nid or " " in nid:
        raise ConfigError(
            f"node id {nid!r} cannot contain spaces, commas, slashes or control codes"
        )
    return nid


def parse_ensemble(text: str | None) -> dict[str, str]:
    """Parse `-e`, a list of `NID/HOST:PORT` or `HOST:PORT`, into {nid: address}.

    As in pyraft, an entry without an id is filed under `__TEMP_host:port__` until its node
    identifies itself. Raises ConfigError for an empty list, a bad entry or a duplicate id.
    """
    ensemble: dict[str, str] = {}
    if text is None:
        return ensemble
    for entry in split_list(text):
        nid, slash, where = entry.rpartition("/")
        if not slash and not may_hold_password(entry):
            nid, slash, where = entry.rpartition("=")  # as in etcd
        address = str(parse_address(where))
        if slash:
            check_nid(nid)
        else:
            nid = f"{TEMP_PREFIX}{address}__"
        if ensemble.setdefault(nid, address) != address:
            raise ConfigError(f"node {nid!r} is in the member list twice")
    return ensemble


def other_members(ensemble: Mapping[str, str] | None, nid: str, address: str) -> dict[str, str]:
    """Return the member list without this node, which is `nid` at `address`.

    Raises ConfigError unless `ensemble` maps ids to addresses.
    """
    if ensemble is not None and not isinstance(ensemble, Mapping):
        raise ConfigError(f"the member list {ensemble!r} must be a dict: id to HOST:PORT")
    others = {}
    for name, where in (ensemble or {}).items():
        if not isinstance(name, str) or not name.startswith(TEMP_PREFIX):
            check_nid(name)
        parse_address(where)
        if name != nid and where != address:
            others[name] = where
    return others


def listed_members(ensemble: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return a member list as (nid, "host:port") pairs, with "" for an unknown id."""
    return [
        ("" if nid.startswith(TEMP_PREFIX) else nid, address) for nid, address in ensemble.items()
    ]
