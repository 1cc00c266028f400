"""The `pyraft-fast` command: runs a node, or one of the tools for operators.

User errors are reported in one line on standard error. The exit status is 2 for invalid flags, and
1 if a node cannot start or had to stop.

The imports are lazy, so each command loads only its own modules. That keeps startup fast, and
Ctrl-C during those imports exits without a traceback.
"""

import argparse
import gc
import os
import re
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
lazy import logging

from pyraft_fast._base.refusals import NodePortInUse
from pyraft_fast._config import origins
from pyraft_fast.errors import ConfigError, RaftException, StartError, StorageError
lazy from pyraft_fast._config.address import may_hold_password
lazy from pyraft_fast._config.flags import (
    LOCAL_ADDRESS,
    FlagParser,
    NodeParser,
    join_lists,
    suggestion,
)
lazy from pyraft_fast._node.arguments import own_arguments
lazy from pyraft_fast._node.command_line import parse_default_args
lazy from pyraft_fast._node.from_flags import node_of
lazy from pyraft_fast._server.groups.launcher import launch
lazy from pyraft_fast._server.process import log_output, standalone
lazy from pyraft_fast._server.process.check import report
lazy from pyraft_fast._storage.dump import lines
lazy from pyraft_fast._tools import recover, repair, versions
lazy from pyraft_fast._tools.bench.run import run as run_bench
lazy from pyraft_fast._tools.console import dev, state, status
lazy from pyraft_fast._tools.data import backup, importer, log, purge, rebalance, restore
lazy from pyraft_fast._tools.replay.command import run as run_replay
lazy from pyraft_fast._tools.sql.command import run as run_sql

GC_THRESHOLDS = (20_000, 50, 100)  # one pipeline creates thousands of lists and tuples
USAGE = """\
%(prog)s COMMAND [...]    run a command; each has its own --help
       %(prog)s [FLAG ...]       start a node (on 127.0.0.1:5010, unless -a says otherwise)
       %(prog)s FILE [FLAG ...]  start a node from a configuration file, such as redis.conf"""
DESCRIPTION = """\
A replicated, linearizable state machine that speaks the Redis protocol.

try it out:
  dev [program.py]    run a cluster of three in this terminal; -m runs a package
  status [ADDRESS]    show the members, the leader, groups and machines
  state MACHINE       show the state of a typed machine
  sql [QUERY]         answer a question about the typed machines
  bench               measure nodes beside redis-server on this host

move data:
  backup              write all data of a running cluster to a file, or --follow its log
  log                 list the writes in a node's folder or an archive
  restore             start a new cluster from a backup, or from a moment of the log
  import              copy from Redis, Valkey or their files, --to a cluster
  purge               remove deleted data from the files of all members
  rebalance           spread the slots evenly over the groups

upgrade and repair:
  versions            show a cluster's versions, and what a --program would change
  replay              run a node's log through changed handlers, and compare
  repair              set, delete or copy back items of a typed machine
  recover             carry on with a survivor if a majority is lost for good
  dump                print a log or snapshot file as readable lines

one node of three: pyraft-fast -i 1 -a 127.0.0.1:5010 --dir n1 -e 2/127.0.0.1:5020,3/127.0.0.1:5030
"""
NEXT_PORT = ". Each node also uses its port + 1, so keep nodes at least 2 apart"
# Words that people try first, and the commands that they mean.
SYNONYMS = {
    **dict.fromkeys(("start", "run", "serve", "server", "up", "cluster", "demo"), "dev"),
    **dict.fromkeys(("info", "health", "members", "nodes", "ps"), "status"),
    **dict.fromkeys(("show", "inspect", "get"), "state"),
    **dict.fromkeys(("query", "select", "report"), "sql"),
    **dict.fromkeys(("correct", "edit", "fix", "update"), "repair"),
    "export": "backup",
    "erase": "purge",
    "benchmark": "bench",
    "migrate": "import",
    "version": "--version",
}


def _prepare_process() -> None:
    """Make this process fit for a server. It may fork, so call it before the large imports."""
    if os.getpid() == 1:
        standalone.fork_under_init()
    standalone.raise_file_limit()
    logging.lastResort = log_output.handler_for(sys.stderr)  # for asyncio and aiohttp
    logging.lastResort.setLevel(logging.WARNING)


def _flag_file(argv: Sequence[str]) -> Iterator[str]:
    """Put `--config` before a file. It may follow flags, such as those of a container's image."""
    for at, word in enumerate(argv):
        is_value = at and argv[at - 1].startswith("-") and "=" not in argv[at - 1]
        is_first = all(before == "--check" for before in argv[:at])
        if not word.startswith("-") and (is_first or (word.endswith(".conf") and not is_value)):
            yield "--config"
        yield word


def run_node(argv: Sequence[str]) -> int:
    """Start a node from its flags and wait until it has stopped."""
    gc.set_threshold(*GC_THRESHOLDS)  # before the imports, which create little garbage
    parser = NodeParser(
        prog="pyraft-fast",
        usage=USAGE,
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument(
        "--check",
        dest="raft_check",
        action="store_true",
        help="check the settings and the files that they name, without starting",
    )
    # The image passes its volume here, since --dir would override the `dir` of a user's file.
    parser.add_argument("--default-dir", dest="raft_default_folder", help=argparse.SUPPRESS)
    # Likewise, -a and -i in its default command would override the user's environment variables.
    parser.add_argument("--default-address", dest="raft_default_address", help=argparse.SUPPRESS)
    parser.add_argument("--default-id", dest="raft_default_id", help=argparse.SUPPRESS)
    parsed = parse_default_args(parser, join_lists(_flag_file(argv)))
    args = own_arguments(parsed)
    if args.raft_check:
        settings, warnings, variables = args.raft_checked
        said = report(settings, warnings, args.logfile, args.load)
        said[:0] = [f"variables: {', '.join(variables)}"] if variables else []
        sys.stdout.writelines(f"{line}\n" for line in said)
        return 0
    if args.raft_config and args.logfile:  # logrotate may send it, and Redis ignores it
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
    if args.group_count > 1 and args.group_number is None:
        return launch(argv, args)
    node = node_of(parsed)
    gc.freeze()  # startup objects live forever, and commands create no cycles
    try:
        return node.run()
    except NodePortInUse as error:
        raise StartError(f"{error}{NEXT_PORT}") from None


def dump_files(argv: Sequence[str]) -> int:
    """Print a node's files, one record per line."""
    parser = FlagParser(prog="pyraft-fast dump", description=dump_files.__doc__)
    parser.add_argument("file", nargs="+", help="a raft_*.wal, raft_*.log or raft_*.dat file")
    for name in parser.parse_args(argv).file:
        for line in lines(name):
            _put_out(line + "\n")
    _put_out("")
    return 0


def _put_out(text: str) -> None:
    """Write to standard output. An empty text flushes it."""
    if sys.stdout is None:
        raise StorageError("cannot write the dump: standard output is closed")
    try:
        sys.stdout.write(text)
        if not text:
            sys.stdout.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python flushes again at exit
        raise
    except OSError as error:
        raise StorageError(f"cannot write the dump: {error.strerror}", error.errno) from None


def bench(argv: Sequence[str]) -> int:
    """Measure nodes and peers; see `bench`."""
    if sys.platform != "linux":
        raise ConfigError("bench needs Linux, because it measures with epoll and /proc")
    return run_bench(argv, sys.stdout, sys.stderr)


def replay(argv: Sequence[str]) -> int:
    """Run the log of a node through a program's handlers; see `replay`."""
    gc.set_threshold(*GC_THRESHOLDS)
    return run_replay(argv, _put_out, sys.stderr)


COMMANDS: dict[str, Callable[[Sequence[str]], int]] = {
    "backup": lambda argv: backup.run(argv, sys.stdout),
    "bench": bench,
    "dev": lambda argv: dev.run(argv, sys.stdout),
    "dump": dump_files,
    "import": lambda argv: importer.run(argv, sys.stdout),
    "purge": lambda argv: purge.run(argv, sys.stdout),
    "rebalance": lambda argv: rebalance.run(argv, sys.stdout),
    "recover": lambda argv: recover.run(argv, sys.stdout, sys.stdin),
    "repair": lambda argv: repair.run(argv, sys.stdout, sys.stdin),
    "replay": replay,
    "restore": lambda argv: restore.run(argv, sys.stdout),
    "log": lambda argv: log.run(argv, _put_out, sys.stderr),
    "sql": lambda argv: run_sql(argv, sys.stdout, sys.stdin),
    "state": lambda argv: state.run(argv, sys.stdout),
    "status": lambda argv: status.run(argv, sys.stdout),
    "versions": lambda argv: versions.run(argv, sys.stdout),
}


def _no_command(word: str) -> ConfigError:
    """The error for a first argument that is neither a command nor a flag."""
    if may_hold_password(word):
        return ConfigError("an address is not a command; try `pyraft-fast status ADDRESS`")
    if word.endswith(".py"):
        hint = f"; to run a cluster of this program, use `pyraft-fast dev {word}`"
    elif re.fullmatch(r"([\w.]*:)?\d+", word):
        hint = f"; to start a node there, use -a, as in -a {LOCAL_ADDRESS}"
    elif word in SYNONYMS:
        hint = f"; did you mean {SYNONYMS[word]}?"
        hint += " One node starts without a command." if SYNONYMS[word] == "dev" else ""
    else:
        hint = suggestion(word, COMMANDS) or f"; the commands are {', '.join(COMMANDS)}"
    return ConfigError(f"{word!r} is not a command{hint}")


def _is_configuration(word: str) -> bool:
    """Whether a first argument that is no command names a configuration file."""
    if word.endswith(".py") or "://" in word or os.path.isdir(word):
        return False
    return word.endswith(".conf") or os.sep in word or os.path.exists(word)


def main(argv: Sequence[str] | None = None) -> int:
    """Entry point of the console script; returns the exit status."""
    words = list(sys.argv[1:] if argv is None else argv)
    taken: dict[str, str] = {}
    try:
        if words[:1] == ["help"]:
            words = [*words[1:2], "--help"]
        if words and words[0] in COMMANDS:
            with origins.collected() as taken:
                return COMMANDS[words[0]](words[1:])
        if words and not words[0].startswith("-") and not _is_configuration(words[0]):
            raise _no_command(words[0])
        if argv is None:  # the process is ours
            _prepare_process()
        return run_node(words)
    except RaftException as error:
        if sys.stderr is not None:  # it may be closed
            sys.stderr.write(f"pyraft-fast: {error}{origins.explanation(taken)}\n")
        return 2 if isinstance(error, ConfigError) else 1
    except BrokenPipeError:
        return 1
    except KeyboardInterrupt:
        return 130
