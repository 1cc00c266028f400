"""Every setting of a node, in one place: its name, type, default, rule and help.

A field of `Settings` is an argument of `RaftNode` by the same name. Its `Setting` says how people
write it elsewhere: as a flag, and in CONFIG. The flags, CONFIG and the table in docs/operations.md
follow from that, and the consensus process gets the same record. A value meets the same rule
wherever it comes from.
"""
# Annotations are values here, so this module does not postpone them.

import contextlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, MISSING, dataclass, field, fields
from typing import Annotated, Any, Final, NamedTuple, get_type_hints

from pyraft_fast import common
from pyraft_fast.address import (
    check_nid,
    listed_members,
    other_members,
    parse_address,
    parse_ensemble,
    read_address,
)
from pyraft_fast.errors import ConfigError
from pyraft_fast.limits import (
    CLIENTS_MAX,
    DATABASES_MAX,
    ELECTION_TIMEOUT_MS_MAX,
    HEARTBEAT_MS_MAX,
    HEARTBEAT_MS_MIN,
    MEMBERS_MAX,
    RING_BYTES,
    SEGMENT_BYTES,
    SLOW_LOG_MAX,
)
from pyraft_fast.read_level import parse_level

COMMANDS_MAX: Final = 2**63 - 1
EVENTS: Final = "g$lshzxetd"  # classes of keyspace notifications that are meant by A
UNITS: Final = {
    "b": 1, "k": 1000, "kb": 1 << 10, "m": 10**6, "mb": 1 << 20, "g": 10**9, "gb": 1 << 30,
}  # fmt: skip
BYTES_MAX: Final = 2**63 - 1
NO_EVICTION: Final = "noeviction"
POLICIES: Final = (
    "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru",
    "allkeys-lfu", "allkeys-random", NO_EVICTION,
)  # fmt: skip
DIGITS_MAX: Final = 20  # of a number: longer ones are slow to read, and out of all ranges

# Rules: each takes a text as people type it, or the value itself, and returns the value. They raise
# ConfigError, without the setting's name: who asked knows under which one it was given.


def number(least: int, most: int, unit: str) -> Callable[[object], int]:
    """The rule of a whole number."""

    def read(value: object) -> int:
        found = value
        if isinstance(value, str) and value.isascii() and len(value) <= DIGITS_MAX:
            with contextlib.suppress(ValueError):
                found = int(value)
        if type(found) is not int or not least <= found <= most:
            upward = "on" if most == COMMANDS_MAX else f"to {most}"
            raise ConfigError(f"{_shown(value)} is not a number of {unit} from {least} {upward}")
        return found

    return read


def memory(value: object) -> int:
    """The rule of an amount of memory: bytes, or 64mb and the like. In the words of Redis."""
    if type(value) is int and 0 <= value <= BYTES_MAX:
        return value
    text = value if isinstance(value, str) else ""
    digits = text.rstrip("bkmgBKMG")
    unit = UNITS.get(text[len(digits) :].lower() or "b")
    if unit is None or not digits.isascii() or not digits.isdigit() or len(digits) > 19:
        raise ConfigError("argument must be a memory value")
    return int(digits) * unit


def _policy(value: object) -> str:
    if str(value).lower() not in POLICIES:
        raise ConfigError(f"argument(s) must be one of the following: {', '.join(POLICIES)}")
    return str(value).lower()


def one_of(*words: str) -> Callable[[object], str]:
    """The rule of a word out of a few."""

    def read(value: object) -> str:
        word = str(value).lower()
        if word not in words:
            raise ConfigError(f"{_shown(value)} is not {', '.join(words[:-1])} or {words[-1]}")
        return word

    return read


def _shown(value: object) -> str:
    return repr(value[:100] if isinstance(value, str) else value)[:100]


def _sync_mode(value: object) -> str:
    """Read a sync mode; Redis calls one of them `no`."""
    return one_of("always", "everysec", "never")("never" if value == "no" else value)


def _event_letters(value: object) -> str:
    """Read classes of keyspace notifications, and write them as Redis does."""
    given = _text(value)
    if not set(given) <= set("A" + EVENTS + "nKEm"):
        raise ConfigError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    wanted = set(given.replace("A", EVENTS))
    classes = "A" if wanted.issuperset(EVENTS) else "".join(one for one in EVENTS if one in wanted)
    return classes + "".join(one for one in "nKEm" if one in wanted)


def _members(value: Any) -> Any:
    """Read a member list: a text as `-e` takes it, or a map, which `other_members` checks."""
    return parse_ensemble(value) if isinstance(value, str) else value


def _election_range(value: object) -> tuple[int, int]:
    """Read `MIN-MAX`, a pair, or one number (then MAX is twice MIN), in milliseconds."""
    ends = value.split("-", 2) if isinstance(value, str) else value
    read = number(1, ELECTION_TIMEOUT_MS_MAX, "milliseconds")
    try:
        least, *more = map(read, ends)  # type: ignore[call-overload]
        (most,) = more or [read(2 * least)]
    except (ConfigError, TypeError, ValueError):
        least = most = 0
    if least >= most:
        raise ConfigError(
            f"{_shown(value)} is not MIN-MAX in milliseconds, such as 300-600, with MAX no more "
            f"than {ELECTION_TIMEOUT_MS_MAX}"
        )
    return least, most


def _own_address(value: object) -> str:
    """Read where to listen; without a host others cannot reach it."""
    return str(parse_address(_text(value), "127.0.0.1"))


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise ConfigError(f"{_shown(value)} is not a text")
    return value


def _folder(value: object) -> str:
    """Read a path, or an object that stands for one."""
    name = _text(os.fspath(value) if isinstance(value, os.PathLike) else value)
    if not name:
        raise ConfigError("the name of the node's folder is empty")
    return name


def _file(value: object) -> str:
    """Read the name of a file; programs may change their folder."""
    name = _text(os.fspath(value) if isinstance(value, os.PathLike) else value)
    if not name:
        raise ConfigError("the name of the file is empty")
    return _absolute(name)


def _yes_no(value: object) -> bool:
    """Read a switch, which is yes or no in CONFIG."""
    return value if isinstance(value, bool) else one_of("yes", "no")(value) == "yes"


def _word(value: object) -> str:
    return "yes" if value is True else "no"


def _password(value: object) -> str:
    """Read a password: an empty one is most often a variable that was not set."""
    if value == "":
        raise ConfigError("the password is empty; leave it out to let everybody in")
    return _text(value)


def _sentinel_name(value: object) -> str:
    """Read a name as Redis' Sentinel allows it."""
    name = _text(value)
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,128}", name):
        raise ConfigError(f"{_shown(value)} is not 1 to 128 letters, digits, dots, dashes or _")
    return name


def _nothing() -> None:
    """Nobody has to be told."""


class Setting(NamedTuple):
    """How people write a setting, its rule, and what it is for.

    `value` is what --help and the docs call the value; a flag without one is a switch. `config` is
    the name in CONFIG, "" for what it does not show, and `show` makes the text there. CONFIG SET
    changes what `changes` while the node runs. A `secret` is shown to nobody.
    """

    flag: str
    value: str
    help: str
    read: Callable[[Any], Any] = bool
    config: str = ""
    show: Callable[[Any], str] = str
    changes: bool = False
    secret: bool = False


@dataclass(repr=False)  # there is a password in it
class Settings:
    """What `RaftNode` takes. Raises ConfigError for what cannot be used.

    `folder` is made absolute: programs may change theirs. `ensemble` ends as the others alone.
    """

    nid: Annotated[
        str,
        Setting(
            "-i",
            "ID",
            "the node's id (default: the address); HOSTNAME is the machine's name",
            check_nid,
        ),
    ]
    addr: Annotated[
        str,
        Setting(
            "-a",
            "IP:PORT",
            "address at which clients and nodes reach this node; port + 1 is for nodes. :PORT "
            "takes the machine's address towards others",
            read_address,
        ),
    ]
    ensemble: Annotated[
        Mapping[str, str] | None,
        Setting(
            "-e",
            "LIST",
            "other members, separated by commas: [ID/]HOST:PORT (a name may stand for several)",
            _members,
        ),
    ] = None
    peer: bool = False  # pyraft's own: it made its peers with the same class
    worker: Any = None  # a Worker in place of the default handler tables
    overwrite_peer: Annotated[
        bool, Setting("-o", "", "take over the id when a member with another address holds it")
    ] = False
    _: KW_ONLY
    expect: Annotated[
        int | None,
        Setting(
            "--expect",
            "N",
            "how many nodes found the cluster, where a name in -e stands for several",
            number(1, MEMBERS_MAX, "nodes"),
        ),
    ] = None
    folder: Annotated[
        str, Setting("--dir", "FOLDER", "folder of the log and the snapshots", _folder, "dir")
    ] = "."
    bind: Annotated[
        str | None,
        Setting(
            "--bind", "HOST", "address to listen on, if it is not the advertised one", _text, "bind"
        ),
    ] = None
    reads: Annotated[
        str,
        Setting(
            "--reads",
            "LEVEL",
            "how current reads are: linearizable, lease, local or max-age:MS; connections may "
            "choose by CLIENT CONSISTENCY",
            lambda value: str(parse_level(_text(value))),
            "raft-reads",
        ),
    ] = "linearizable"
    fsync: Annotated[
        str,
        Setting(
            "--fsync",
            "MODE",
            "when the log is synced: always, everysec or never; the last two may lose "
            "acknowledged writes when machines lose power",
            _sync_mode,
            "appendfsync",
            lambda mode: "no" if mode == "never" else mode,
        ),
    ] = "always"
    digests: Annotated[
        str,
        Setting(
            "--digests",
            "MODE",
            "entries whose effect nodes compare: off, sampled or all; all also holds answers "
            "until a majority agrees",
            one_of("off", "sampled", "all"),
            "raft-digests",
        ),
    ] = "sampled"
    heartbeat_ms: Annotated[
        int,
        Setting(
            "--heartbeat-ms",
            "MS",
            "time between the leader's heartbeats",
            number(HEARTBEAT_MS_MIN, HEARTBEAT_MS_MAX, "milliseconds"),
            "raft-heartbeat-ms",
        ),
    ] = 50
    election_ms: Annotated[
        tuple[int, int],
        Setting(
            "--election-ms",
            "MIN-MAX",
            "election timeout, drawn at random",
            _election_range,
            "raft-election-ms",
            lambda ends: f"{ends[0]}-{ends[1]}",
        ),
    ] = (300, 600)
    log_max: Annotated[
        int | None,
        Setting(
            "--log-max",
            "N",
            f"commands between two snapshots (default: {common.LOG_MAX_DEFAULT}, and a log as "
            "large as the data)",
            number(1, COMMANDS_MAX, "commands"),
            "raft-log-max",
            lambda count: str(count or common.CONF_LOG_MAX),
            changes=True,
        ),
    ] = None
    password: Annotated[
        str | None,
        Setting(
            "--requirepass",
            "PASSWORD",
            "clients must authenticate with it",
            _password,
            "requirepass",
            lambda word: "(set)" if word else "",
            secret=True,
        ),
    ] = None
    idle_seconds_max: Annotated[
        int,
        Setting(
            "--timeout",
            "SECONDS",
            "silence after which a client is closed; 0 closes nobody",
            number(0, 2**31 - 1, "seconds"),
            "timeout",
            changes=True,
        ),
    ] = 0
    clients_max: Annotated[
        int,
        Setting(
            "--maxclients",
            "N",
            "most clients that may be connected to this node, if the limit of open files allows",
            number(1, 2**32 - 1, "clients"),
            "maxclients",
            changes=True,
        ),
    ] = CLIENTS_MAX
    notify_events: Annotated[
        str,
        Setting(
            "--notify-keyspace-events",
            "CLASSES",
            "which changes of keys are told to subscribers of this node, in the letters of Redis: "
            "KEA for all",
            _event_letters,
            "notify-keyspace-events",
            changes=True,
        ),
    ] = ""
    memory_bytes_max: Annotated[
        int,
        Setting(
            "--maxmemory",
            "BYTES",
            "memory that this node may use, such as 64mb or 2gb; 0 sets no limit",
            memory,
            "maxmemory",
            changes=True,
        ),
    ] = 0
    eviction: Annotated[
        str,
        Setting(
            "--maxmemory-policy",
            "POLICY",
            "what becomes of keys when it is used up: noeviction, or allkeys- or volatile- with "
            "lru, lfu, random or (volatile) ttl",
            _policy,
            "maxmemory-policy",
            changes=True,
        ),
    ] = NO_EVICTION
    eviction_samples: Annotated[
        int,
        Setting(
            "--maxmemory-samples",
            "N",
            "keys that are looked at for each one that goes",
            number(1, 64, "keys"),
            "maxmemory-samples",
            changes=True,
        ),
    ] = 5
    databases: Annotated[
        int,
        Setting(
            "--databases",
            "N",
            "databases that clients may SELECT; the leader's number counts for all nodes",
            number(1, DATABASES_MAX, "databases"),
            "databases",
        ),
    ] = 16
    sentinel_name: Annotated[
        str,
        Setting(
            "--sentinel-name",
            "NAME",
            "what clients of Redis Sentinel call the leader",
            _sentinel_name,
            "sentinel-name",
        ),
    ] = "mymaster"
    observer: Annotated[
        bool,
        Setting(
            "--observer",
            "",
            "this node has all data and serves clients, but never votes: no majority needs it",
        ),
    ] = False
    replace_after_seconds: Annotated[
        int,
        Setting(
            "--replace-after",
            "SECONDS",
            "silence after which the leader removes a member whose place was taken by a new node, "
            "or that the others can do without; 0 removes nobody",
            number(0, 2**31 - 1, "seconds"),
            "raft-replace-after",
        ),
    ] = 0
    slow_us: Annotated[
        int,
        Setting(
            "--slowlog-log-slower-than",
            "US",
            "handlers that run for so many microseconds are in SLOWLOG; -1 for none",
            number(-1, COMMANDS_MAX // 1000, "microseconds"),
            "slowlog-log-slower-than",
            changes=True,
        ),
    ] = 10_000
    slow_log_max: Annotated[
        int,
        Setting(
            "--slowlog-max-len",
            "N",
            "how many of them SLOWLOG keeps",
            number(0, SLOW_LOG_MAX, "commands"),
            "slowlog-max-len",
            changes=True,
        ),
    ] = 128
    latency_ms: Annotated[
        int,
        Setting(
            "--latency-monitor-threshold",
            "MS",
            "what takes so many milliseconds is in LATENCY; 0 for nothing",
            number(0, 2**31 - 1, "milliseconds"),
            "latency-monitor-threshold",
            changes=True,
        ),
    ] = 0
    http: Annotated[
        str | None,
        Setting(
            "--http",
            "HOST:PORT",
            "serve a status page, metrics and probes there; :PORT is for this machine alone",
            _own_address,
            "http",
            lambda address: address or "",
        ),
    ] = None
    accept_changes: Annotated[
        bool,
        Setting(
            "--accept-changes",
            "",
            "on a node alone: run the log through handlers that were changed since, whatever "
            "becomes of the data",
        ),
    ] = False
    check_machines: Annotated[
        bool,
        Setting(
            "--check-machines",
            "",
            "for development, on all nodes: refuse commands of typed machines that do, while they "
            "run, what differs between nodes",
        ),
    ] = False

    protected: Annotated[
        bool,
        Setting(
            "--protected",
            "",
            "refuse clients of other machines while there is no password",
            _yes_no,
            "protected-mode",
            _word,
            changes=True,
        ),
    ] = False
    tls_port: Annotated[
        int | None,
        Setting(
            "--tls-port",
            "PORT",
            "port for clients that speak TLS; that of -a: all clients have to; 0: none",
            number(0, 65535, "a port"),
            "tls-port",
            lambda port: str(port or 0),
        ),
    ] = None
    tls_cert_file: Annotated[
        str | None,
        Setting(
            "--tls-cert-file",
            "FILE",
            "certificate of this node, and those between it and the authority (PEM)",
            _file,
            "tls-cert-file",
            lambda file: file or "",
            changes=True,
        ),
    ] = None
    tls_key_file: Annotated[
        str | None,
        Setting(
            "--tls-key-file",
            "FILE",
            "its private key",
            _file,
            "tls-key-file",
            lambda file: file or "",
            changes=True,
        ),
    ] = None
    tls_key_file_pass: Annotated[
        str | None,
        Setting(
            "--tls-key-file-pass",
            "PASSWORD",
            "password of that file",
            _text,
            "tls-key-file-pass",
            lambda word: "(set)" if word else "",
            secret=True,
        ),
    ] = None
    tls_ca_cert_file: Annotated[
        str | None,
        Setting(
            "--tls-ca-cert-file",
            "FILE",
            "certificates of the authorities that sign those of clients and nodes",
            _file,
            "tls-ca-cert-file",
            lambda file: file or "",
            changes=True,
        ),
    ] = None
    tls_auth_clients: Annotated[
        str,
        Setting(
            "--tls-auth-clients",
            "WHETHER",
            "whether clients must show a certificate: yes, no or optional",
            one_of("yes", "no", "optional"),
            "tls-auth-clients",
            changes=True,
        ),
    ] = "yes"
    tls_cluster: Annotated[
        bool,
        Setting(
            "--tls-cluster",
            "",
            "speak TLS between nodes; each shows its certificate",
            _yes_no,
            "tls-cluster",
            _word,
        ),
    ] = False
    cluster_secret_file: Annotated[
        str | None,
        Setting(
            "--cluster-secret-file",
            "FILE",
            "secret that nodes prove to each other before anything else; the first line is used, "
            "others are accepted, too",
            _file,
            "raft-cluster-secret-file",
            lambda file: file or "",
        ),
    ] = None
    accept_unproven: Annotated[
        bool,
        Setting(
            "--accept-unproven",
            "",
            "for the time of a change: also talk to nodes without the secret, or without TLS",
        ),
    ] = False

    cluster_secret: str | None = None  # the text of that file
    machines: Sequence[type[Any]] = ()  # classes that extend `Machine`
    leader_tasks: Sequence[Callable[..., Any]] = ()  # functions that only the leader runs

    # What people do not set
    load: str = field(default="", init=False)  # the backup that a new cluster begins with, named
    alone_in_list: bool = field(default=False, init=False)  # a list named this node only
    hints: dict[str, str] = field(default_factory=dict, init=False)  # worker/admin/parameters.py
    on_change: Callable[[], None] = field(default_factory=lambda: _nothing, init=False)
    ring_bytes: int = field(default=RING_BYTES, init=False)
    segment_bytes: int = field(default=SEGMENT_BYTES, init=False)

    def __post_init__(self) -> None:
        if self.peer:
            raise ConfigError("peers are not nodes here; node.get_peers() has them")
        for name, setting in SETTINGS.items():
            value = getattr(self, name)
            if value is not getattr(Settings, name, MISSING):  # the default, which may be None
                try:
                    setattr(self, name, setting.read(value))
                except ConfigError as error:
                    raise ConfigError(f"{name}: {error}") from None
        others = other_members(self.ensemble, self.nid, self.addr)
        self.alone_in_list = bool(self.ensemble) and not others
        self.ensemble = others
        self.folder = _absolute(self.folder)
        self._check_together()

    def _check_together(self) -> None:
        if len(self.others) > MEMBERS_MAX:
            raise ConfigError(f"a cluster has at most {MEMBERS_MAX} members; fewer can be listed")
        if self.election_ms[0] <= 2 * self.heartbeat_ms:
            raise ConfigError(
                f"an election timeout from {self.election_ms[0]} ms on is too short for heartbeats "
                f"every {self.heartbeat_ms} ms: it must begin above two heartbeats"
            )
        if (self.expect or 0) > 1 and not self.ensemble:
            raise ConfigError(
                f"{self.expect} nodes are expected, and no other one is listed: list them with -e, "
                "or give a name that stands for all"
            )
        self._check_security()

    def _check_security(self) -> None:
        if self.cluster_secret is not None and self.cluster_secret_file is not None:
            raise ConfigError("a cluster secret is given as it is or by its file, not both")
        if self.tls_port == self.port + 1:
            raise ConfigError(f"port {self.tls_port} is for nodes; choose another one for TLS")
        if not (self.tls_port or self.tls_cluster):
            return
        if not (self.tls_cert_file and self.tls_key_file):
            raise ConfigError("TLS needs --tls-cert-file and --tls-key-file")
        if not self.tls_ca_cert_file and (self.tls_cluster or self.tls_auth_clients != "no"):
            raise ConfigError(
                "--tls-ca-cert-file must say who signs certificates; where clients need none, say "
                "--tls-auth-clients no"
            )

    @property
    def others(self) -> list[tuple[str, str]]:
        """The listed members but this one, as (nid or "", "host:port")."""
        return listed_members(self.ensemble or {})

    @property
    def has_secret(self) -> bool:
        """Whether nodes have to know a secret."""
        return self.cluster_secret is not None or self.cluster_secret_file is not None

    @property
    def has_door(self) -> bool:
        """Whether nodes have to prove anything."""
        return self.has_secret or self.tls_cluster

    @property
    def commit_at_once(self) -> bool:
        """Whether followers must hear of each commit soon: answers wait for all digests."""
        return self.digests == "all"

    @property
    def port(self) -> int:
        """Where clients are listened to; port + 1 is for nodes."""
        return parse_address(self.addr).port

    @property
    def bind_host(self) -> str:
        """The address that both ports listen on."""
        return self.bind or parse_address(self.addr).host

    def shown(self) -> dict[str, str]:
        """Names and texts as CONFIG GET shows them."""
        named = {one.config: one.show(getattr(self, name)) for name, one in SETTINGS.items()}
        del named[""]
        return {**named, "bind": self.bind_host, "port": str(self.port)}

    def for_consensus(self) -> dict[str, Any]:
        """All but passwords of clients, as msgpack can carry it; see `from_serving`."""
        names = [name for name, one in SETTINGS.items() if not one.secret]
        names += ["cluster_secret", "tls_key_file_pass", "load", "segment_bytes"]
        return {name: getattr(self, name) for name in names}

    @classmethod
    def from_serving(cls, given: Mapping[str, Any]) -> "Settings":
        """The settings in a START frame, read once more. Raises ConfigError."""
        own = {"load", "segment_bytes"} & set(given)
        try:
            settings = cls(**{name: value for name, value in given.items() if name not in own})
        except TypeError as error:
            raise ConfigError(f"the settings are not those of this version: {error}") from None
        for name in own:
            setattr(settings, name, given[name])
        return settings


SETTINGS: Final[dict[str, Setting]] = {
    one.name: one.type.__metadata__[0]
    for one in fields(Settings)
    if hasattr(one.type, "__metadata__")
}


# Without what is said of the settings: so that help(RaftNode) shows types.
Settings.__init__.__annotations__ = {**get_type_hints(Settings.__init__), "return": None}


def _absolute(folder: str) -> str:
    try:
        return os.path.abspath(folder)
    except OSError as error:  # no working directory
        raise ConfigError(
            f"where is folder {folder}? The working directory cannot be found: {error.strerror}"
        ) from None
