"""SLOWLOG, LATENCY and MONITOR, which show an operator what this node is busy with.

The first two report what `slow_log` has recorded. MONITOR streams clients' commands at dispatch,
without their secrets. It does not show writes that arrive from other nodes through the log.
Replies match Redis 7.2.
"""

import time
from typing import TYPE_CHECKING, Final

from pyraft_fast._base.limits import MONITORS_MAX
from pyraft_fast._calling.packed_calls import as_text
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.envelope import unwrapped
from pyraft_fast._commands.machine_call import PROGRAM, source_of
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._server.clients.redaction import quoted, shortened, without_secret_arguments
from pyraft_fast._server.clients.slow_log import NS_PER_US
from pyraft_fast._store.channels import PubSubMessage
from pyraft_fast._store.targets import database_of
from pyraft_fast._store.words import Reply, Words, arity_error, integer, option
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status, Verbatim

if TYPE_CHECKING:
    from pyraft_fast._server.clients.connections.connection import Connection
    from pyraft_fast._server.clients.front import Front

COMMANDS: Final = Commands("server")
SHOWN_WORDS_MAX: Final = 128
SHOWN_LENGTH_MAX: Final = 1024  # of a word
SLOWLOG_SHOWN: Final = 10
OTHER_PROCESS: Final = "unix:worker"  # libraries parse this address as that of a Unix socket
EVENT: Final = "command"  # the only one of Redis' latency events that we record
NOTHING_SLOW: Final = (
    "No slow commands were recorded. LATENCY records those that take at least "
    "latency-monitor-threshold milliseconds; 0 turns it off."
)
SLOWLOG_HELP: Final = """\
SLOWLOG <subcommand> [<arg> ...]. Subcommands are:
GET [<count>]
    Return the newest entries (default: 10, -1 for all): id, time, microseconds, words, client.
LEN
    Return the number of entries.
RESET
    Clear the entries.
HELP
    Print this help."""
LATENCY_HELP: Final = """\
LATENCY <subcommand> [<arg> ...]. Subcommands are:
LATEST
    Return the newest and the worst time of each event, in milliseconds.
HISTORY <event>
    Return the worst of each second; the event is `command`.
RESET [<event> ...]
    Clear the entries.
HISTOGRAM [<command> ...]
    Return how long handlers run, as cumulative counts by microseconds.
DOCTOR
    Return a readable report.
HELP
    Print this help."""


SLOWLOG: Final = (
    sub("GET [count]", "Returns the latest slow commands.", acl=ADMIN),
    sub("LEN", "Counts the slow commands.", acl=ADMIN),
    sub("RESET", "Forgets the slow commands.", acl=ADMIN),
    sub("HELP", "Lists the subcommands."),
)


@COMMANDS.connection(
    "SLOWLOG <GET|LEN|RESET|HELP> [count]",
    "2.2.12",
    "Shows slow commands.",
    leaderless=True,
    inline=True,
    gives_way=True,
    subcommands=SLOWLOG,
)
def slowlog(connection: Connection, words: Words) -> Reply:
    COMMANDS["slowlog"].subcommand_in(words)  # checks the name and the number of words
    log = connection.front.slow_log
    name = option(words[1])
    if name == "GET":
        if len(words) > 3:
            raise arity_error("slowlog|get")
        count = integer(words[2]) if len(words) == 3 else SLOWLOG_SHOWN
        if count < -1:
            raise CommandError("count should be greater than or equal to -1")
        newest = list(reversed(log.commands))
        return [list(entry) for entry in newest[: None if count == -1 else count]]
    if name == "LEN":
        return len(log.commands)
    if name == "RESET":
        log.forget_commands()
        return Status("OK")
    return [Status(line) for line in SLOWLOG_HELP.splitlines()]


LATENCY: Final = (
    sub("LATEST", "Returns the latest delay of each event.", acl=ADMIN),
    sub("HISTORY event", "Returns the delays of an event.", acl=ADMIN),
    sub("RESET [event ...]", "Forgets delays.", acl=ADMIN),
    sub("HISTOGRAM [command ...]", "Returns how long commands have taken.", acl=ADMIN),
    sub("DOCTOR", "Describes the delays in words.", acl=ADMIN),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.connection(
    "LATENCY <LATEST|HISTORY|RESET|HISTOGRAM|DOCTOR|HELP> [argument ...]",
    "2.8.13",
    "Shows how long commands take.",
    leaderless=True,
    inline=True,
    gives_way=True,
    subcommands=LATENCY,
)
def latency(connection: Connection, words: Words) -> Reply:
    COMMANDS["latency"].subcommand_in(words)  # checks the name and the number of words
    log = connection.front.slow_log
    name = option(words[1])
    if name == "HISTOGRAM":
        return _histograms(connection, [word.lower() for word in words[2:]])
    if name == "RESET":
        return log.forget_events() if not words[2:] or EVENT in words[2:] else 0
    if name == "HISTORY":
        return [list(second) for second in log.seconds] if words[2] == EVENT else []
    if name == "LATEST":
        return [[EVENT, *log.seconds[-1], log.worst_ms]] if log.seconds else []
    if name == "DOCTOR":
        return Verbatim(_diagnosis(connection))
    return [Status(line) for line in LATENCY_HELP.splitlines()]


def _histograms(connection: Connection, names: list[str]) -> Map:
    """Return the commands' run times in Redis' buckets, which end at 1, 2, 4, ... microseconds."""
    command_stats = connection.front.dispatch_table.command_stats
    found = Map()
    for name in names or sorted(command_stats):
        times = command_stats[name].times if name in command_stats else None
        if times is None or not times.count:
            continue
        classes = Map()
        # Round the end of each of our finer buckets up to microseconds, and then to a power of two.
        for end_ns, total in times.ends():
            end_us = -(-end_ns // NS_PER_US)
            classes[1 << (end_us - 1).bit_length()] = total  # cumulative, so the last one wins
        found[name] = Map({"calls": times.count, "histogram_usec": classes})
    return found


def _diagnosis(connection: Connection) -> str:
    """Summarize slow commands and commit latency for LATENCY DOCTOR."""
    front = connection.front
    log = front.slow_log
    commits = front.proposer.flow.commits
    lines = []
    if log.seconds:
        at, took_ms = log.seconds[-1]
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(at))
        lines.append(
            f"Commands took up to {log.worst_ms} ms, the last one {took_ms} ms at {when} UTC. "
            "While a handler runs, all clients of this node wait: see SLOWLOG GET."
        )
    else:
        lines.append(NOTHING_SLOW)
    if commits.count:
        lines.append(
            f"Half of the writes were in the log of a majority within {_ms(commits.share_ns(0.5))} "
            f"ms, 99 % within {_ms(commits.share_ns(0.99))} ms. INFO persistence tells how much of "
            "that is this node's disk (wal_fsync_us_mean)."
        )
    return "\n".join(lines) + "\n"


def _ms(nanoseconds: int) -> str:
    return f"{nanoseconds / 1e6:.2f}"


# MONITOR


def _line(text: str) -> PubSubMessage:
    """Encode a line for monitors. It is a simple string in both protocols."""
    message = PubSubMessage()
    line = bytearray(f"+{text}\r\n".encode())
    message.encoded = [None, None, line, line]  # indexed by RESP version
    return message


@COMMANDS.connection(
    "MONITOR", "1.0.0", "Streams the commands that clients send.", acl=ADMIN, gives_way=True
)
def monitor(connection: Connection, words: Words) -> Status:
    monitors = connection.front.monitors
    if connection not in monitors and len(monitors) >= MONITORS_MAX:
        raise CommandError(f"there are {MONITORS_MAX} monitors already")
    monitors[connection] = None
    return Status("OK")


def show(connection: Connection, words: list[str]) -> None:
    """Send a client's command to all monitors."""
    if words[0].lower() != "raft.link":  # traffic between groups may carry users' credentials
        peer = connection.info.peer
        peer = f"unix:{peer.removesuffix(':0')}" if peer.startswith("/") else peer
        _show(connection.front, connection.target, peer, decode_raw(words))


def show_process_call(front: Front, target: int, words: Words) -> None:
    """Send the command of a web server's worker to all monitors, without a RAFT.ONCE envelope."""
    # A positive target names no database, and is shown as database 0.
    _show(front, min(target, 0), OTHER_PROCESS, unwrapped(words))


def show_own_call(front: Front, words: Words) -> None:
    """Send this process's own call of a machine to all monitors, if other workers are connected.

    One worker of a web server runs the node. Without this, a monitor would see the calls of all
    workers but that one.
    """
    if not front.processes or source_of(words) is not PROGRAM:
        return
    # The ZooKeeper port serves its clients by calling a machine. Those calls may hold passwords.
    if not unwrapped(words)[0].startswith("zookeeper."):
        show_process_call(front, 0, words)


def _show(front: Front, target: int, peer: str, words: Words) -> None:
    texts = [
        as_text(word)
        for word in without_secret_arguments(words, front.dispatch_table.executor.secrets)
    ]
    shown = " ".join(map(quoted, shortened(texts, SHOWN_WORDS_MAX, SHOWN_LENGTH_MAX)))
    line = _line(f"{time.time():.6f} [{database_of(target)} {peer}] {shown}")
    for monitor in list(front.monitors):
        monitor.receive(line)
