"""The `pyraft-fast` command: runs a node, or one of the tools for operators.

User errors are reported in one line on standard error. The exit status is 2 for invalid flags, and
1 if a node cannot start or had to stop.

Each subcommand imports its own modules. That keeps startup fast, and Ctrl-C during those imports
exits without a traceback.
"""

from __future__ import annotations

import argparse
import gc
import os
import sys
from collections.abc import Sequence

from pyraft_fast.errors import ConfigError, RaftException, StorageError

GC_THRESHOLDS = (20_000, 50, 100)  # one pipeline creates thousands of lists and tuples
RUN_HELP = """\
  pyraft-fast -a 127.0.0.1:5010 -i 1
  pyraft-fast -a 127.0.0.1:5010 -i 1 -e 2/127.0.0.1:5020,3/127.0.0.1:5030
  pyraft-fast dump FILE        print a log or snapshot file as readable lines
  pyraft-fast replay FOLDER --program my_node.py
                               run the log of a node through changed handlers, before they are
                               deployed, and list what they would do differently
  pyraft-fast backup ADDRESS FILE
                               write all data of a running cluster, as of one moment, to a file
  pyraft-fast restore FILE     start a new cluster from a backup, on a node without data
  pyraft-fast import redis://HOST:PORT --to ADDRESS
                               copy from Redis or Valkey, or from one of its files, into a cluster
  pyraft-fast rebalance ADDRESS
                               spread the slots evenly over the groups of a cluster
  pyraft-fast versions ADDRESS [--program my_node.py]
                               show the versions of a cluster, and what a program would do to it
  pyraft-fast bench            measure nodes beside redis-server and other peers on this machine
  pyraft-fast recover          turn a survivor into a one-node cluster if a majority is lost for
                               good (see pyraft-fast recover --help)
"""


def run_node(argv: Sequence[str]) -> int:
    """Start a node from its flags and wait until it has stopped."""
    from pyraft_fast.raft import node_of, parse_default_args

    parser = argparse.ArgumentParser(
        prog="pyraft-fast",
        description="A replicated, linearizable state machine that speaks the Redis protocol.",
        epilog=RUN_HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    args = parse_default_args(parser, argv)
    if args.raft_group_count > 1 and args.raft_group_number is None:
        from pyraft_fast.sharding.launcher import launch

        return launch(argv, args)
    node = node_of(args)
    gc.collect()
    gc.freeze()  # startup objects live forever, and commands create no cycles
    gc.set_threshold(*GC_THRESHOLDS)
    return node.run()


def dump_files(argv: Sequence[str]) -> int:
    """Print a node's files, one record per line."""
    from pyraft_fast.storage.dump import lines

    parser = argparse.ArgumentParser(prog="pyraft-fast dump", description=dump_files.__doc__)
    parser.add_argument("file", nargs="+", help="a raft_*.log or raft_*.dat file")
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


def recover_node(argv: Sequence[str]) -> int:
    """Make a one-node cluster from a survivor's files; see `recover`."""
    from pyraft_fast import recover

    return recover.run(argv, sys.stdout, sys.stdin)


def bench(argv: Sequence[str]) -> int:
    """Measure nodes and peers; see `bench`."""
    from pyraft_fast.bench.run import run

    return run(argv, sys.stdout, sys.stderr)


def replay(argv: Sequence[str]) -> int:
    """Run the log of a node through a program's handlers; see `replay`."""
    from pyraft_fast.replay.command import run

    gc.set_threshold(*GC_THRESHOLDS)
    return run(argv, _put_out, sys.stderr)


def backup(argv: Sequence[str]) -> int:
    """Fetch a backup from a running cluster, or check one; see `moving.backup`."""
    from pyraft_fast.moving.backup import run

    return run(argv, sys.stdout, sys.stderr)


def restore(argv: Sequence[str]) -> int:
    """Prepare a new node to start from a backup; see `moving.restore`."""
    from pyraft_fast.moving.restore import run

    return run(argv, sys.stdout)


def import_data(argv: Sequence[str]) -> int:
    """Copy the data of Redis into a cluster; see `moving.importing`."""
    from pyraft_fast.moving.importing import run

    return run(argv, sys.stdout, sys.stderr)


def rebalance(argv: Sequence[str]) -> int:
    """Move slots between groups; see `moving.rebalance`."""
    from pyraft_fast.moving.rebalance import run

    return run(argv, sys.stdout)


def versions(argv: Sequence[str]) -> int:
    """Show the versions of a running cluster; see `versions`."""
    from pyraft_fast.versions import run

    return run(argv, sys.stdout, sys.stderr)


COMMANDS = {
    "backup": backup, "bench": bench, "dump": dump_files, "import": import_data,
    "rebalance": rebalance, "recover": recover_node, "replay": replay, "restore": restore,
    "versions": versions,
}  # fmt: skip


def main(argv: Sequence[str] | None = None) -> int:
    """Entry point of the console script; returns the exit status."""
    words = list(sys.argv[1:] if argv is None else argv)
    try:
        if words and words[0] in COMMANDS:
            return COMMANDS[words[0]](words[1:])
        if words and not words[0].startswith("-"):
            raise ConfigError(
                f"{words[0]!r} is not a command; the commands are {', '.join(COMMANDS)}. To start "
                "a node, give only flags, such as -a 127.0.0.1:5010 (see pyraft-fast --help)"
            )
        return run_node(words)
    except RaftException as error:
        if sys.stderr is not None:  # it may be closed
            sys.stderr.write(f"pyraft-fast: {error}\n")
        return 2 if isinstance(error, ConfigError) else 1
    except BrokenPipeError:
        return 1
    except KeyboardInterrupt:
        return 130
