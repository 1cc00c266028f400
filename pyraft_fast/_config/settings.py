"""Every setting of a node, in one place: its name, type, default, rule and help.

Each field of `Settings` is also an argument of `RaftNode`. Its `Setting` gives the flag and the
name in CONFIG. The command line, CONFIG and the tables in docs/settings.md are generated from
these, and the consensus process gets the same values. So a value is checked by the same rule
wherever it comes from. The tables show a help text up to its first period or semicolon.
"""
# Annotations are not postponed here, so that help(RaftNode) shows types rather than strings.

import contextlib
import os
import re
import resource
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, MISSING, dataclass, field, fields
from typing import Any, Final, NamedTuple

from pyraft_fast import common
from pyraft_fast._base.event_classes import ALL_EVENTS
from pyraft_fast._base.limits import (
    BULK_BYTES_MAX,
    CLIENTS_MAX,
    DATABASES_MAX,
    ELECTION_TIMEOUT_MS_MAX,
    FILES_KEPT,
    GROUPS_MAX,
    HEARTBEAT_MS_MAX,
    HEARTBEAT_MS_MIN,
    INPUT_BYTES_MAX,
    MEMBERS_MAX,
    MIB,
    RING_BYTES,
    SEGMENT_BYTES,
    SLOW_LOG_MAX,
    SUBSCRIBER_BYTES_MAX,
)
from pyraft_fast._config.address import (
    check_nid,
    listed_members,
    main_host,
    other_members,
    parse_address,
    parse_binds,
    parse_ensemble,
    read_address,
    split_list,
    without_url,
)
from pyraft_fast._config.passwords import check_text, read_password_file, refuse_path, trim
from pyraft_fast._config.syntax import Directive
from pyraft_fast.errors import ConfigError
from pyraft_fast.read_level import parse_level

# `Settings.load` has this in place of a file name if a new cluster starts from the values that the
# program has put into `node.data` before the start.
INITIAL_VALUES: Final = "node.data"
COMMANDS_MAX: Final = 2**63 - 1  # as the upper end of a range, it stands for no limit
UNITS: Final = {
    "b": 1, "k": 1000, "kb": 1 << 10, "m": 10**6, "mb": 1 << 20, "g": 10**9, "gb": 1 << 30,
    "ki": 1 << 10, "kib": 1 << 10, "mi": 1 << 20, "mib": 1 << 20, "gi": 1 << 30, "gib": 1 << 30,
}  # fmt: skip
BYTES_MAX: Final = 2**63 - 1
NO_EVICTION: Final = "noeviction"
POLICIES: Final = (
    "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru",
    "allkeys-lfu", "allkeys-random", NO_EVICTION,
)  # fmt: skip
TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")
DIGITS_MAX: Final = 20  # longer numbers are slow to parse, and out of range anyway

# A rule takes a value, or the text that people type for it, and returns the value. Its ConfigError
# leaves out the setting's name, because only the caller knows which name was used.


def number(least: int, most: int, unit: str) -> Callable[[object], int]:
    """Return the rule for a whole number from `least` to `most`."""

    def read(value: object) -> int:
        found = value
        if isinstance(value, str) and value.isascii() and len(value) <= DIGITS_MAX:
            with contextlib.suppress(ValueError):
                found = int(value)
        if type(found) is not int or not least <= found <= most:
            upward = "on" if most == COMMANDS_MAX else f"to {most}"
            wanted = f"a whole number of {unit} from {least} {upward}"
            raise ConfigError(f"{_shown(value)} is not {wanted}")
        return found

    return read


def memory(value: object) -> int:
    """Read an amount of memory, such as 1000, 64mb or 2Gi. The error message is that of Redis."""
    if type(value) is int and 0 <= value <= BYTES_MAX:
        return value
    text = value if isinstance(value, str) else ""
    digits = text.rstrip("bkmgiBKMGI")
    unit = UNITS.get(text[len(digits) :].lower() or "b")
    # BYTES_MAX has 19 digits.
    if unit is None or not digits.isascii() or not digits.isdigit() or len(digits) > 19:
        raise ConfigError("argument must be a memory value")
    size = int(digits) * unit
    if size > BYTES_MAX:
        raise ConfigError("argument must be a memory value")
    return size


def _memory_or_share(value: object) -> int | str:
    """Read an amount of memory, or a share of `maxmemory` such as 10%, which stays text."""
    if isinstance(value, str) and re.fullmatch(r"(100|[0-9]{1,2})%", value):
        return value
    try:
        return memory(value)
    except ConfigError:
        raise ConfigError("argument must be a memory or percent value") from None


def _buffer_bytes(value: object) -> int:
    """Read a limit on a client's input. Redis has the same minimum."""
    if (size := memory(value)) < MIB:
        raise ConfigError("argument must be at least 1mb")
    return size


class OutputLimit(NamedTuple):
    """One class of `client-output-buffer-limit`; 0 bytes set no limit.

    A client is disconnected at `hard_bytes`, or after `soft_seconds` above `soft_bytes`.
    """

    hard_bytes: int = 0
    soft_bytes: int = 0
    soft_seconds: int = 0


def output_limits_of(text: str) -> dict[str, OutputLimit]:
    """Read `CLASS HARD SOFT SECONDS ...`. Other classes keep their defaults. Raises ConfigError."""
    limits = dict.fromkeys(("normal", "slave"), OutputLimit())
    limits["pubsub"] = OutputLimit(SUBSCRIBER_BYTES_MAX)
    words = text.lower().replace("replica", "slave").split()
    if len(words) % 4 or not limits.keys() >= set(words[::4]):
        raise ConfigError("expected CLASS HARD SOFT SECONDS, as in `pubsub 32mb 8mb 60`")
    for at in range(0, len(words), 4):
        kind, hard, soft, seconds = words[at : at + 4]
        duration = number(0, 2**31 - 1, "seconds")(seconds)
        limits[kind] = OutputLimit(memory(hard), memory(soft), duration)
    return limits


def _output_limits(value: object) -> str:
    """Read the limits on clients' output, and write them as Redis does."""
    limits = output_limits_of(_text(value)).items()
    return " ".join(str(word) for kind, limit in limits for word in (kind, *limit))


def _tls_versions(value: object) -> str:
    """Read versions of TLS. Those before 1.2 are never offered."""
    words = set(_text(value).lower().replace(",", " ").split())
    wanted = [version for version in TLS_VERSIONS if version.lower() in words]
    if not wanted or not words <= {"tlsv1", "tlsv1.1", *map(str.lower, TLS_VERSIONS)}:
        raise ConfigError(f"{_shown(value)} is not TLSv1.2, TLSv1.3 or both")
    return " ".join(wanted)


def redis_choice(*words: str) -> Callable[[object], str]:
    """Like `one_of`, with the error message of Redis."""

    def read(value: object) -> str:
        if str(value).lower() not in words:
            raise ConfigError(f"argument(s) must be one of the following: {', '.join(words)}")
        return str(value).lower()

    return read


def one_of(*words: str) -> Callable[[object], str]:
    """Return the rule for a choice between `words`."""

    def read(value: object) -> str:
        word = str(value).lower()
        if word not in words:
            raise ConfigError(f"{_shown(value)} is not {', '.join(words[:-1])} or {words[-1]}")
        return word

    return read


def _shown(value: object) -> str:
    return repr(value[:100] if isinstance(value, str) else value)[:100]


def _object_name(value: object) -> str:
    """Read the name of something that can be imported."""
    module, _, name = _text(value).partition(":")
    if not all(part.isidentifier() for part in f"{module}.{name}".split(".")):
        raise ConfigError(f"{_shown(value)} is not MODULE:NAME, as in shop.state:node")
    return f"{module}:{name}"


def _sync_mode(value: object) -> str:
    """Read a sync mode; Redis calls one of them `no`."""
    return one_of("always", "everysec", "never")("never" if value == "no" else value)


def _event_letters(value: object) -> str:
    """Read classes of keyspace notifications, and write them as Redis does.

    A does not include n (new keys) or m (misses). K and E choose the channels to publish on.
    """
    given = _text(value)
    if not set(given) <= set("A" + ALL_EVENTS + "nKEm"):
        raise ConfigError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    wanted = set(given.replace("A", ALL_EVENTS))
    classes = (
        "A"
        if wanted.issuperset(ALL_EVENTS)
        else "".join(event for event in ALL_EVENTS if event in wanted)
    )
    return classes + "".join(letter for letter in "nKEm" if letter in wanted)


def _members(value: Any) -> Any:
    """Read a member list: the text of `-e`, or a map, which `other_members` checks."""
    return parse_ensemble(value) if isinstance(value, str) else value


def _election_range(value: object) -> tuple[int, int]:
    """Read `MIN-MAX`, a pair, or one number (then MAX is twice MIN), in milliseconds."""
    ends = value.split("-", 2) if isinstance(value, str) else value
    read = number(1, ELECTION_TIMEOUT_MS_MAX, "milliseconds")
    try:
        least, *more = map(read, ends)  # type: ignore[call-overload]
        (most,) = more or [read(2 * least)]
    except ConfigError, TypeError, ValueError:
        least = most = 0  # leads to the error below, which explains the whole format
    if least >= most:
        raise ConfigError(
            f"{_shown(value)} is not MIN-MAX in milliseconds, such as 300-600, with MAX no more "
            f"than {ELECTION_TIMEOUT_MS_MAX}"
        )
    return least, most


def _own_address(value: object) -> str:
    """Read an address to listen on. The host defaults to the loopback address."""
    return str(parse_address(without_url(_text(value)), "127.0.0.1"))


def _addresses(value: object) -> str:
    """Read a list of addresses, and write it with commas."""
    return ",".join(str(parse_address(address)) for address in split_list(_text(value)))


def _binds(value: object) -> str:
    """Read the hosts to listen on, and write them as Redis does. "" is the advertised one."""
    return " ".join(parse_binds(text)) if (text := _text(value)) else ""


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise ConfigError(f"{_shown(value)} is not a string")
    return value


def _folder(value: object) -> str:
    """Read a folder, given as a string or a path object."""
    name = _text(os.fspath(value) if isinstance(value, os.PathLike) else value)
    if not name:
        raise ConfigError("the name of the node's folder is empty")
    return _in_home(name)


def _in_home(name: str) -> str:
    """Expand `~`, which a shell leaves alone in `--dir=~/data`, unless that path exists."""
    return name if os.path.exists(name) else os.path.expanduser(name)


def _file(value: object) -> str:
    """Read a file name and make it absolute, since a program may change its directory."""
    name = _text(os.fspath(value) if isinstance(value, os.PathLike) else value)
    if not name:
        raise ConfigError("the name of the file is empty")
    return _absolute(_in_home(name))


def _file_mode(value: object) -> str:
    """Read permissions in octal digits. A number is refused, since 770 and 0o770 differ."""
    if not re.fullmatch(r"0*[0-7]{1,3}", _text(value)):
        raise ConfigError(f"{_shown(value)} is not permissions from 0 to 777, in octal")
    return f"{int(_text(value), 8):o}"


def _yes_no(value: object) -> bool:
    """Read a switch, which is yes or no in CONFIG."""
    return value if isinstance(value, bool) else one_of("yes", "no")(value) == "yes"


def _word(value: object) -> str:
    """Format a switch for CONFIG GET."""
    return "yes" if value is True else "no"


def _password(value: object) -> str:
    """Read a password. An empty one usually comes from a variable that was not set."""
    if not trim(_text(value)):
        raise ConfigError("the password is empty; leave it out to let everybody in")
    refuse_path(_text(value), "the password", "requirepass-file")
    return check_text(_text(value), "the password")


def _sentinel_name(value: object) -> str:
    """Read a name that Redis Sentinel would accept."""
    name = _text(value)
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,128}", name):
        raise ConfigError(f"{_shown(value)} is not 1 to 128 letters, digits, dots, dashes or _")
    return name


def _nothing() -> None:
    """Do nothing: the default for `on_change`."""


class Setting(NamedTuple):
    """A setting's flag, help text and rule (`read`).

    `value` is the placeholder in --help; a flag without one is a switch. `config` is the name in
    CONFIG, or "" if it has none, and `show` formats the value there. `changes` allows CONFIG SET.
    The value of a `secret` is not shown, and `for_consensus` leaves it out by default.
    """

    flag: str
    value: str
    help: str
    read: Callable[[Any], Any] = bool
    config: str = ""
    show: Callable[[Any], str] = lambda value: "" if value is None else str(value)
    changes: bool = False
    secret: bool = False


def _setting(usage: str, *details: Any, default: object = None, **options: Any) -> Any:
    """Declare a field of `Settings`. `usage` is its flag and placeholder, as in "--dir FOLDER".

    The other arguments are the remaining fields of `Setting`, in its order: the help text, the
    rule, the name in CONFIG, and the function that formats the value there.
    """
    flag, _, value = usage.partition(" ")
    return field(default=default, metadata={"setting": Setting(flag, value, *details, **options)})


# The fields that the consensus process needs, and the constructor does not take.
INTERNAL_FOR_CONSENSUS: Final = ("load", "redis_refusal", "segment_bytes", "admits_no_nodes")


@dataclass(repr=False)  # it holds passwords
class Settings:
    """The arguments of `RaftNode`. Raises ConfigError for invalid values.

    `folder` is made absolute, and this node is removed from `ensemble`.
    """

    nid: str
    addr: str
    ensemble: Mapping[str, str] | None = _setting(
        "-e LIST",
        "other members, separated by commas: [ID/]HOST:PORT. A name may resolve to several",
        _members,
    )
    peer: bool = False  # must be False; it keeps the order of pyraft's arguments
    worker: Any = None  # a Worker in place of the default handler tables
    overwrite_peer: bool = _setting(
        "-o", "take over the id when a member with another address holds it", default=False
    )
    _: KW_ONLY
    expect: int | None = _setting(
        "--expect N",
        "number of founding nodes, if a name in -e resolves to several. An example is -i HOSTNAME "
        "-a :5010 -e raft-headless:5010 --expect 3. A new node without -e listens for a second "
        "(0.2 s on loopback) before it founds a cluster, so that one which has lost its files "
        "joins its members again. If those were down, it stops once they have a leader; with "
        "--replace-after they stop calling it. --expect 1 founds a cluster at once, even if "
        "another one still counts on this node",
        number(1, MEMBERS_MAX, "nodes"),
    )
    folder: str = _setting(
        "--dir FOLDER",
        "the data directory, for the Raft log and the snapshots",
        _folder,
        "dir",
        default=".",
    )
    bind: str | None = _setting(
        "--bind HOSTS",
        "addresses to listen on, if not that of -a, as in a container. Redis clients are served "
        "on all of them, and others only on the one that fits -a. -::1 means ::1 if it exists",
        _binds,
        "bind",
    )
    unix_socket: str | None = _setting(
        "--unixsocket PATH",
        "also serve clients at this Unix socket. They count as this host's, and use no TLS",
        _file,
        "unixsocket",
    )
    unix_socket_mode: str = _setting(
        "--unixsocketperm MODE",
        "permissions of that socket, such as 770; 0 leaves them to the umask",
        _file_mode,
        "unixsocketperm",
        default="0",
    )
    reads: str = _setting(
        "--reads LEVEL",
        "how current reads are: linearizable, lease, local or max-age:MS; connections may "
        "choose with CLIENT CONSISTENCY",
        lambda value: str(parse_level(_text(value))),
        "raft-reads",
        default="linearizable",
    )
    fsync: str = _setting(
        "--fsync MODE",
        "when the Raft log is synced: always, everysec or never; the last two may lose "
        "acknowledged writes when hosts lose power",
        _sync_mode,
        "appendfsync",
        lambda mode: "no" if mode == "never" else mode,
        default="always",
    )
    digests: str = _setting(
        "--digests MODE",
        "which writes the nodes compare: off, sampled or all. sampled compares every handler and "
        "script, and other writes in every 16th entry. Replies wait until a majority agrees on "
        "every handler's result, or with all on every write's, which is slower",
        one_of("off", "sampled", "all"),
        "raft-digests",
        default="sampled",
    )
    on_divergence: str = _setting(
        "--on-divergence ACTION",
        "what a node does if no majority has its data: repair or stop. With stop, the node exits "
        "with status 4, and if all nodes differ, all stop",
        one_of("repair", "stop"),
        "raft-on-divergence",
        default="repair",
    )
    heartbeat_ms: int = _setting(
        "--heartbeat-ms MS",
        "time between the leader's heartbeats",
        number(HEARTBEAT_MS_MIN, HEARTBEAT_MS_MAX, "milliseconds"),
        "raft-heartbeat-ms",
        default=50,
    )
    election_ms: tuple[int, int] = _setting(
        "--election-ms MIN-MAX",
        "election timeout, drawn at random. It decides how soon a dead leader is replaced, and "
        "should be ten times the round trip between nodes or more",
        _election_range,
        "raft-election-ms",
        lambda ends: f"{ends[0]}-{ends[1]}",
        default=(300, 600),
    )
    failover_wait_seconds: int = _setting(
        "--failover-wait SECONDS",
        "let commands wait this much longer than 2.5 s before they fail. They then outlast an "
        "election with a long --election-ms, or a large write on a slow link; raise the timeouts "
        "of your clients by as much",
        number(0, 3600, "seconds"),
        "raft-failover-wait",
        changes=True,
        default=0,
    )
    log_max: int | None = _setting(
        "--log-max N",
        "take a snapshot every N commands. The nodes of a cluster start one after another, "
        "between 75 percent of N and a few seconds after N (default: when the log since the last "
        "snapshot took 5 s to run, or has 3 million commands, or has 256 MB and "
        f"{common.LOG_MAX_DEFAULT} commands; later for large data, but at 1 GB at the latest)",
        number(1, COMMANDS_MAX, "commands"),
        "raft-log-max",
        lambda count: str(count or common.CONF_LOG_MAX),
        changes=True,
    )
    history_seconds: int = _setting(
        "--history SECONDS",
        "how far back `restore` can go. The node keeps old snapshots and Raft log for this long; "
        "0 keeps none",
        number(0, 2**31 - 1, "seconds"),
        "raft-history",
        default=3600,
    )
    password: str | None = _setting(
        "--requirepass PASSWORD",
        "password that clients must give; visible in ps, so prefer the next flag. On this node, "
        "it is the only password of the user `default`",
        _password,
        "requirepass",
        lambda word: "(set)" if word else "",
        secret=True,
    )
    password_file: str | None = _setting(
        "--requirepass-file FILE",
        "read that password from a file. The node follows its changes, and a line `also PASSWORD` "
        "adds another",
        _file,
        secret=True,
    )
    acl_file: str | None = _setting(
        "--aclfile FILE",
        "users of this node, as in Redis; they override the cluster's users of the same names. "
        "The line `user default on nopass ~* &* +@all`, which Redis writes by itself, is ignored",
        _file,
        "aclfile",
    )
    idle_seconds_max: int = _setting(
        "--timeout SECONDS",
        "disconnect clients that are idle, or read nothing, for this long; 0 never does",
        number(0, 2**31 - 1, "seconds"),
        "timeout",
        changes=True,
        default=0,
    )
    export_format: str = _setting(
        "--export-format NAME",
        "the server that an RDB export is for: valkey or redis. It matters only for hash fields "
        "that expire, which need Valkey 9 or Redis 7.4, or later",
        one_of("valkey", "redis"),
        "export-format",
        changes=True,
        default="valkey",
    )
    export_partial: bool = _setting(
        "--export-partial",
        "let an RDB export leave out machines, and keys that Redis cannot hold",
        _yes_no,
        "export-partial",
        changes=True,
        default=False,
    )
    clients_max: int = _setting(
        "--maxclients N",
        "maximum number of clients on this node. It needs as many open files, plus 128; the "
        "command pyraft-fast raises its soft limit, but your own program has to do that itself",
        number(1, 2**32 - 1, "clients"),
        "maxclients",
        changes=True,
        default=CLIENTS_MAX,
    )
    notify_events: str = _setting(
        "--notify-keyspace-events CLASSES",
        "keyspace events to publish, as letters like in Redis; KEA for all",
        _event_letters,
        "notify-keyspace-events",
        changes=True,
        default="",
    )
    memory_bytes_max: int = _setting(
        "--maxmemory BYTES",
        "memory that this node may use, such as 64mb or 2gb; 0 sets no limit. It applies to "
        "used_memory in INFO, which leaves out what an empty node takes, and what C libraries "
        "allocate. As in Redis, a full node refuses a script when its first write needs memory",
        memory,
        "maxmemory",
        changes=True,
        default=0,
    )
    eviction: str = _setting(
        "--maxmemory-policy POLICY",
        "which keys to evict at that limit. The policies are noeviction, allkeys-lru, "
        "allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random and "
        "volatile-ttl",
        redis_choice(*POLICIES),
        "maxmemory-policy",
        changes=True,
        default=NO_EVICTION,
    )
    eviction_samples: int = _setting(
        "--maxmemory-samples N",
        "keys sampled for each eviction",
        number(1, 64, "keys"),
        "maxmemory-samples",
        changes=True,
        default=5,
    )
    clients_memory_max: int | str = _setting(
        "--maxmemory-clients BYTES",
        "memory for the buffers of all clients. It can be a share of --maxmemory, such as 10%; 0 "
        "sets no limit. Beyond it, the largest clients are disconnected, so choose more than your "
        "largest reply or transaction. CLIENT NO-EVICT ON exempts a client",
        _memory_or_share,
        "maxmemory-clients",
        changes=True,
        default=0,
    )
    output_limits: str = _setting(
        "--client-output-buffer-limit LIMITS",
        "unread output at which a client is disconnected. An example is 'pubsub 32mb 8mb 60'",
        _output_limits,
        "client-output-buffer-limit",
        changes=True,
        default=_output_limits(""),
    )
    input_bytes_max: int = _setting(
        "--client-query-buffer-limit BYTES",
        "input that one client may have waiting; it can only be lowered",
        _buffer_bytes,
        "client-query-buffer-limit",
        lambda size: str(min(size, INPUT_BYTES_MAX)),
        default=INPUT_BYTES_MAX,
    )
    bulk_bytes_max: int = _setting(
        "--proto-max-bulk-len BYTES",
        "size of one argument of a client's command; it can only be lowered",
        _buffer_bytes,
        "proto-max-bulk-len",
        lambda size: str(min(size, BULK_BYTES_MAX)),
        default=BULK_BYTES_MAX,
    )
    databases: int = _setting(
        "--databases N",
        "databases that clients may SELECT; the leader's value applies to all nodes. If you lower "
        "it, the keys of higher databases are kept until you raise it again",
        number(1, DATABASES_MAX, "databases"),
        "databases",
        default=16,
    )
    sentinel_name: str = _setting(
        "--sentinel-name NAME",
        "master name for clients of Redis Sentinel",
        _sentinel_name,
        "sentinel-name",
        default="mymaster",
    )
    observer: bool = _setting(
        "--observer",
        "hold all data and serve clients, but never vote. RAFT NODE DEMOTE ID turns a voter into "
        "an observer, and RAFT NODE PROMOTE ID does the opposite; start a promoted node without "
        "this flag from then on",
        default=False,
    )
    drill: bool = _setting(
        "--drill",
        "run on restored data without harm. The node stays alone whatever -e and --groups say, "
        "runs no leader tasks or timers, and hands out no jobs of a Queue or Schedule",
        _yes_no,
        default=False,
    )
    dedicated: bool = _setting(
        "--dedicated",
        "in a web server, run the node in a process of its own. A busy worker then cannot slow it "
        "down, but no worker has node.data",
        default=False,
    )
    dedicated_from: str | None = _setting(
        "--dedicated-from MODULE:NAME",
        "like --dedicated, and names the node to import. NAME may also be a function that makes it",
        _object_name,
    )
    priority: int = _setting(
        "--priority N",
        "the ready voter with the highest priority leads. The range is 0 to 1000, and with 0 a "
        "node leads only until it can hand over. A leader that hangs is replaced, whatever its "
        "priority",
        number(0, 1000, "points"),
        "raft-priority",
        changes=True,
        default=1,
    )
    replace_after_seconds: int = _setting(
        "--replace-after SECONDS",
        "remove a member that is silent for this long; 0 never does. The leader removes one per "
        "period, and only if three or more voters remain and could lose another. Choose hours, "
        "longer than any outage that you would wait out",
        number(0, 2**31 - 1, "seconds"),
        "raft-replace-after",
        default=0,
    )
    write_seconds_max: int = _setting(
        "--write-timeout SECONDS",
        "interrupt a machine's write or timer after this long",
        number(1, 86_400, "seconds"),
        "raft-write-timeout",
        changes=True,
        default=60,
    )
    read_seconds_max: int = _setting(
        "--read-timeout SECONDS",
        "interrupt a machine's read after this long; 0 never does",
        number(0, 86_400, "seconds"),
        "raft-read-timeout",
        changes=True,
        default=0,
    )
    slow_us: int = _setting(
        "--slowlog-log-slower-than US",
        "record commands that run for this many microseconds in SLOWLOG; -1 records none",
        number(-1, COMMANDS_MAX // 1000, "microseconds"),  # fits 64 bits as nanoseconds
        "slowlog-log-slower-than",
        changes=True,
        default=10_000,
    )
    slow_log_max: int = _setting(
        "--slowlog-max-len N",
        "number of entries that SLOWLOG keeps",
        number(0, SLOW_LOG_MAX, "commands"),
        "slowlog-max-len",
        changes=True,
        default=128,
    )
    latency_ms: int = _setting(
        "--latency-monitor-threshold MS",
        "record events that take this many milliseconds in LATENCY; 0 records none",
        number(0, 2**31 - 1, "milliseconds"),
        "latency-monitor-threshold",
        changes=True,
        default=0,
    )
    http: str | None = _setting(
        "--http HOST:PORT",
        "serve a status page, metrics and probes; :PORT listens on this host only",
        _own_address,
        "http",
    )
    zookeeper_port: int | None = _setting(
        "--zookeeper-port PORT",
        "also serve ZooKeeper clients, usually on 2181",
        number(1, 65535, "a port"),
    )
    accept_changes: bool = _setting(
        "--accept-changes",
        "replay the Raft log even though its results have changed. This applies only if no other "
        "node has the data, and may change them",
        default=False,
    )

    insecure: bool = _setting(
        "--insecure",
        "trust the network, and permit whatever is missing. Other hosts then need no password or "
        "cluster secret unless one is set, ports without TLS may stay open beside those with it, "
        "and the status page shows data without a login",
        _yes_no,
        default=False,
    )
    protected: bool | None = _setting(
        "--protected-mode WHETHER",
        "whether clients on other hosts need a password, as in Redis; yes, unless with --insecure",
        _yes_no,
        "protected-mode",
        _word,
        changes=True,
    )
    tls_port: int | None = _setting(
        "--tls-port PORT",
        "turn on TLS for all ports and links. PORT is that of -a, unless --insecure lets that one "
        "stay plain; 0 is no TLS",
        number(0, 65535, "a port"),
        "tls-port",
        lambda port: str(port or 0),
    )
    tls_cert_file: str | None = _setting(
        "--tls-cert-file FILE",
        "this node's certificate (PEM). Any intermediate certificates follow it in the file. "
        "On a single node, CONFIG SET can switch to another certificate and key",
        _file,
        "tls-cert-file",
        changes=True,
    )
    tls_key_file: str | None = _setting(
        "--tls-key-file FILE",
        "private key of that certificate (PEM)",
        _file,
        "tls-key-file",
        changes=True,
    )
    tls_key_file_pass: str | None = _setting(
        "--tls-key-file-pass PASSWORD",
        "password of that key; visible in ps, so prefer the next flag",
        _text,
        "tls-key-file-pass",
        lambda word: "(set)" if word else "",
        secret=True,
    )
    tls_key_pass_file: str | None = _setting(
        "--tls-key-pass-file FILE", "read that password from a file", _file, secret=True
    )
    tls_ca_cert_file: str | None = _setting(
        "--tls-ca-cert-file FILE",
        "certificates of the authorities that sign for clients and nodes (PEM)",
        _file,
        "tls-ca-cert-file",
        changes=True,
    )
    tls_auth_clients: str = _setting(
        "--tls-auth-clients WHETHER",
        "whether clients must show a certificate: yes, no or optional",
        one_of("yes", "no", "optional"),
        "tls-auth-clients",
        changes=True,
        default="yes",
    )
    tls_protocols: str = _setting(
        "--tls-protocols VERSIONS",
        "versions of TLS",
        _tls_versions,
        "tls-protocols",
        default=" ".join(TLS_VERSIONS),
    )
    tls_ciphers: str | None = _setting(
        "--tls-ciphers LIST", "ciphers for TLS 1.2, in OpenSSL's notation", _text, "tls-ciphers"
    )
    tls_cluster: bool = _setting(
        "--tls-cluster",
        "require TLS between nodes even with --insecure; --tls-port is enough otherwise",
        _yes_no,
        "tls-cluster",
        _word,
        default=False,
    )
    cluster_secret_file: str | None = _setting(
        "--cluster-secret-file FILE",
        "secret that authenticates nodes; the first line is used, all are accepted, and "
        "comments are skipped",
        _file,
        "raft-cluster-secret-file",
    )
    accept_unproven: bool = _setting(
        "--accept-unproven",
        "while you introduce a secret or TLS: also talk to nodes that lack them",
        default=False,
    )

    group_count: int = _setting(
        "--groups N",
        "spread the keys over this many Raft groups, as a Redis Cluster; without --group, "
        "run one node of each",
        number(1, GROUPS_MAX, "groups"),
        default=1,
    )
    group_number: int | None = _setting(
        "--group N", "the group of this node, from 0", number(0, GROUPS_MAX - 1, "a group")
    )
    group_seeds: str | None = _setting(
        "--group-seeds LIST",
        "nodes of group 0, through which another group joins: HOST:PORT,HOST:PORT. To give a "
        "group hosts of its own, start them as a new, empty cluster, with this flag, the cluster "
        "secret and password, and an unused number for --group",
        _addresses,
    )
    cluster_secret: str | None = None  # instead of cluster_secret_file
    restrictions: Sequence[Directive] = ()  # a file's lines about users and renamed commands
    is_unix_only: bool = False  # `port 0` with a Unix socket and no TLS: no TCP port is opened
    machines: Sequence[type[Any]] = ()  # classes that extend `Machine`
    leader_tasks: Sequence[Callable[..., Any]] = ()  # functions that only the leader runs
    services: Sequence[Any] = ()  # objects that every node starts and stops; see `Service`
    # Functions with `@write_handler` or `@read_handler`, or a dict of them by command
    handlers: Sequence[Any] | Mapping[str, Any] = ()

    # Internal
    load: str = field(default="", init=False)  # the backup that a new cluster starts from
    config_file: str = field(default="", init=False)  # the file that the settings came from
    # That file's directives that name Redis' data files, such as `dbfilename`.
    redis_files: dict[str, str] = field(default_factory=dict, init=False)
    # Why data of Redis in the folder keep this node from founding an empty cluster.
    redis_refusal: str = field(default="", init=False)
    alone_in_list: bool = field(default=False, init=False)  # -e listed only this node
    machines_of_group_0: Sequence[str] = field(default=(), init=False)  # names, in other groups
    admits_no_nodes: bool = field(default=False, init=False)  # see `close_port_for_nodes`
    # Values from CONFIG SET for parameters that only Redis has (`_commands.admin.parameters`).
    hints: dict[str, str] = field(default_factory=dict, init=False)
    # CONFIG SET calls this after it has changed some fields.
    on_change: Callable[[], None] = field(default_factory=lambda: _nothing, init=False)
    # The sizes of the ring buffer between the two processes, and of one log file.
    ring_bytes: int = field(default=RING_BYTES, init=False)
    segment_bytes: int = field(default=SEGMENT_BYTES, init=False)

    def __post_init__(self) -> None:
        if self.peer:
            raise ConfigError("peers are not nodes here; node.get_peers() has them")

        # Pass each given value through its rule. Defaults are skipped, since rules refuse None.
        for name, setting in SETTINGS.items():
            value = getattr(self, name)
            if value is not getattr(Settings, name, MISSING):
                try:
                    setattr(self, name, setting.read(value))
                except ConfigError as error:
                    raise ConfigError(f"{name}: {error}") from None

        if self.drill:  # its settings may be production's, but must not lead there
            self.ensemble = self.expect = self.group_number = self.group_seeds = None
            self.group_count, self.observer = 1, False
        others = other_members(self.ensemble, self.nid, self.addr)
        self.alone_in_list = bool(self.ensemble) and not others
        self.ensemble = others
        self.dedicated = self.dedicated or self.dedicated_from is not None
        self.protected = not self.insecure if self.protected is None else self.protected
        self.folder = _absolute(self.folder)
        self.password = _one_password(self.password, self.password_file)
        self.tls_key_file_pass = _one_password(self.tls_key_file_pass, self.tls_key_pass_file)
        self._check_together()

    def report_changes_to(self, on_change: Callable[[], None]) -> None:
        self.on_change = on_change

    def record_origin(self, file: str, redis_files: dict[str, str], redis_refusal: str) -> None:
        """Note the file that the settings came from, if any, and what is known of Redis' data."""
        self.config_file = os.path.abspath(file) if file else ""
        self.redis_files = redis_files
        self.redis_refusal = redis_refusal

    def leave_machines_to_group_0(self) -> None:
        """Run no machines or leader tasks. Users' rules may still name the machines."""
        self.machines_of_group_0 = [machine.machine_name for machine in self.machines]
        self.machines = self.leader_tasks = ()

    def close_port_for_nodes(self) -> None:
        """Let no node connect without a secret, not even from this host."""
        self.admits_no_nodes = True

    def _check_together(self) -> None:
        """Raise ConfigError for values that are valid by themselves, but do not fit together."""
        if len(self.others) > MEMBERS_MAX:
            raise ConfigError(f"a cluster has at most {MEMBERS_MAX} members; list fewer")
        if self.election_ms[0] <= 2 * self.heartbeat_ms:
            raise ConfigError(
                f"an election timeout of {self.election_ms[0]} ms is too short for heartbeats "
                f"every {self.heartbeat_ms} ms: it must be longer than two heartbeat intervals"
            )
        if (self.expect or 0) > 1 and not self.ensemble:
            raise ConfigError(
                f"{self.expect} nodes are expected, and no other one is listed: list them with -e, "
                "or give a name that resolves to all of them"
            )
        if self.zookeeper_port and self.zookeeper_port in (self.port, self.port + 1, self.tls_port):
            raise ConfigError(
                f"the node itself uses port {self.zookeeper_port}; choose another --zookeeper-port"
            )
        if self.is_unix_only and (self.ensemble or self.group_count > 1 or self.group_seeds):
            raise ConfigError("clients and tools must reach a cluster over TCP; remove `port 0`")
        self.check_security()
        if self.group_count > 1 or self.group_number is not None or self.group_seeds:
            self._check_groups()

    def _check_groups(self) -> None:
        if self.zookeeper_port:
            raise ConfigError("--zookeeper-port needs a cluster of one group; leave out --groups")
        if bool(self.group_number) != bool(self.group_seeds):
            raise ConfigError("--group-seeds and a --group other than 0 must be given together")
        # Groups call each other on the clients' port, and log in there with the cluster's secret.
        if (self.password is not None or self.acl_file) and not self.has_secret:
            raise ConfigError("groups with a password also need --cluster-secret-file")
        if self.has_tls and not (self.tls_port == self.port and self.tls_ca_cert_file):
            raise ConfigError(
                "groups reach each other at the port of -a, so with TLS they need "
                f"--tls-port {self.port} and --tls-ca-cert-file"
            )

    def check_security(self) -> None:
        """Raise ConfigError if the settings for TLS and the secret do not fit together."""
        if self.cluster_secret is not None and self.cluster_secret_file is not None:
            raise ConfigError("give the cluster secret either directly or in a file, not both")
        refuse_path(self.cluster_secret or "", "the cluster secret", "cluster-secret-file")
        if self.tls_port == self.port + 1:
            raise ConfigError(
                f"port {self.tls_port} is for nodes; start with --tls-port {self.port}, or with "
                "`port 0` in a redis.conf. To keep a plain port, choose another one for TLS, and "
                "add --insecure"
            )
        if not self.has_tls:
            return
        if not (self.tls_cert_file and self.tls_key_file):
            raise ConfigError("TLS needs --tls-cert-file and --tls-key-file")
        if not self.tls_ca_cert_file and (self.tls_cluster or self.tls_auth_clients != "no"):
            raise ConfigError(
                "verifying certificates needs --tls-ca-cert-file; if clients need none, add "
                "--tls-auth-clients no"
            )

    @property
    def backup(self) -> str:
        """The file that a new cluster starts from, or "" if the user has named none."""
        return "" if self.load == INITIAL_VALUES else self.load

    @property
    def others(self) -> list[tuple[str, str]]:
        """The other listed members, as (nid or "", "host:port")."""
        return listed_members(self.ensemble or {})

    @property
    def undo_seconds(self) -> int:
        """`history_seconds`, or 0 with groups, from whose files nothing can be restored."""
        return 0 if self.group_count > 1 or self.group_number is not None else self.history_seconds

    @property
    def clients_allowed(self) -> int:
        """`clients_max`, or less if the limit of open files is too low for that.

        FILES_KEPT descriptors are reserved for the node itself and its program.
        """
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        return min(self.clients_max, max(1, files_max - FILES_KEPT))

    @property
    def clients_bytes_max(self) -> int:
        """`clients_memory_max` in bytes."""
        limit = self.clients_memory_max
        return limit if isinstance(limit, int) else self.memory_bytes_max * int(limit[:-1]) // 100

    @property
    def has_secret(self) -> bool:
        """Whether nodes authenticate with a secret."""
        return self.cluster_secret is not None or self.cluster_secret_file is not None

    @property
    def has_tls(self) -> bool:
        """Whether the links between nodes, at least, are encrypted."""
        return bool(self.tls_port) or self.tls_cluster

    @property
    def lacks_secret(self) -> bool:
        """Whether this node has no cluster secret, and the operator has not waived it."""
        is_waived = self.insecure or self.accept_unproven
        return self.admits_no_nodes or not (self.has_secret or is_waived)

    @property
    def commit_at_once(self) -> bool:
        """Whether the leader must tell followers of each commit at once.

        With `--digests all`, a reply waits until a majority has applied its entry with the same
        digest. Followers can apply it only when they know that it is committed.
        """
        return self.digests == "all"

    @property
    def port(self) -> int:
        """The port for clients; port + 1 is for nodes."""
        return parse_address(self.addr).port

    @property
    def place(self) -> str:
        """The node's address for clients, or its Unix socket if it opens no port."""
        return self.unix_socket if self.unix_socket and self.is_unix_only else self.addr

    @property
    def bind_host(self) -> str:
        """The address that all ports listen on. The ports for clients may have more."""
        return main_host(self.binds, parse_address(self.addr).host)

    @property
    def binds(self) -> list[str]:
        """The addresses that clients can connect to; see `parse_binds`."""
        return (self.bind or parse_address(self.addr).host).split()

    def shown(self) -> dict[str, str]:
        """Return names and values as CONFIG GET shows them."""
        named = {
            setting.config: setting.show(getattr(self, name)) for name, setting in SETTINGS.items()
        }
        del named[""]  # the settings that have no name in CONFIG
        named["maxclients"] = str(self.clients_allowed)
        port = 0 if self.is_unix_only else self.port
        return {**named, "bind": " ".join(self.binds), "port": str(port)}

    def for_consensus(self) -> dict[str, Any]:
        """Return the values that are sent to the consensus process, without the clients' password.

        That process rebuilds its settings from them with `from_serving`.
        """
        names = [name for name, setting in SETTINGS.items() if not setting.secret]
        # It needs these two secrets, because it makes the connections to the other nodes.
        names += ["cluster_secret", "tls_key_file_pass", "is_unix_only", *INTERNAL_FOR_CONSENSUS]
        return {name: getattr(self, name) for name in names}

    @classmethod
    def from_serving(cls, given: Mapping[str, Any]) -> Settings:
        """Rebuild and check the settings that `for_consensus` has given. Raises ConfigError."""
        own = set(INTERNAL_FOR_CONSENSUS) & set(given)
        try:
            settings = cls(**{name: value for name, value in given.items() if name not in own})
        except TypeError as error:
            raise ConfigError(f"the settings come from another version: {error}") from None
        for name in own:
            setattr(settings, name, given[name])
        return settings


SETTINGS: Final[dict[str, Setting]] = {
    # These two are required arguments. If they were declared with `= _setting(...)` like the
    # others, type checkers would take them for optional.
    "nid": Setting(
        "-i",
        "ID",
        "the node's id. It selects the node's files, so keep it; nodes that share a data "
        "directory each need one. HOSTNAME names a new node after its host (default: the id of "
        "the data in --dir, or else the address)",
        check_nid,
    ),
    "addr": Setting(
        "-a",
        "IP:PORT",
        "address at which clients and nodes reach this node; port + 1 is for nodes. :PORT uses "
        "the host's outward-facing address. Write IPv6 as [fd00::2]:5010",
        read_address,
    ),
    **{field.name: field.metadata["setting"] for field in fields(Settings) if field.metadata},
}


def _one_password(text: str | None, file: str | None) -> str | None:
    """Return the password that was given directly or in a file. Raises ConfigError for both."""
    if file is None:
        return text
    if text is not None:
        raise ConfigError(f"give a password either directly or in {file}, not both")
    return read_password_file(file)


def _absolute(folder: str) -> str:
    try:
        return os.path.abspath(folder)
    except OSError as error:  # no working directory
        raise ConfigError(
            f"cannot resolve {folder}; the working directory cannot be found: {error.strerror}"
        ) from None
