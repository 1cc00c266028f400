"""`pyraft-fast dev`: runs a cluster in one terminal, and reloads it when its program is saved."""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final, TextIO

from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._storage.names import nids
from pyraft_fast._tools.console.drill import DrillMember, restored_backup
from pyraft_fast._tools.console.kept_data import copy_as_single_node, node_to_copy
from pyraft_fast._tools.console.members import HOST, PORT_MAX, PORT_STEP, DevMember, free_port
from pyraft_fast._tools.console.sources import SourceWatch
from pyraft_fast._tools.console.supervisor import Supervisor
from pyraft_fast._tools.console.terminal import Terminal
from pyraft_fast.errors import ConfigError, StartError

NODES_MAX: Final = 9
AS_CLUSTER: Final = (
    "For a cluster that keeps its changes, and runs tasks and timers, use "
    "`pyraft-fast restore FILE -i 1 --dir NEW/n1`, and then `pyraft-fast dev --dir NEW`"
)
EPILOG: Final = """\
  pyraft-fast dev                        three nodes on 127.0.0.1:5010, 5020 and 5030
  pyraft-fast dev orders.py              your program, which calls raft.make_default_node()
  pyraft-fast dev -m shop                the same for a package, as with python -m
  pyraft-fast dev uvicorn shop:app --port 800{n}
                                         any command that reads its node's flags from $NODE;
                                         {n} stands for the node's number
  pyraft-fast dev -- --fsync never       more flags for plain nodes
  pyraft-fast dev --backup today.backup orders.py
                                         one node with --drill, on a copy of real data

Saving a Python file that the program has imported restarts the nodes with their data. With
--nodes 1, breakpoint() opens the debugger in this terminal. If several nodes have kept their data
in --dir, that one node runs on a copy.

While it runs, type k and Enter to kill the leader, and r to bring it back. A node's number kills
or starts that node, and e deletes the data and starts over. Ctrl-C stops everything.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    words = _program_words(args)
    backup = _backup(args)
    node_count = args.nodes if args.nodes is not None else 1 if backup else 3
    ports = _ports(node_count, args.port)
    has_program = bool(words) and not words[0].startswith("-")
    reloads_itself = "--reload" in words  # as uvicorn and gunicorn can
    reloads = has_program and not (args.no_reload or reloads_itself)
    with tempfile.TemporaryDirectory(prefix="pyraft-fast-") as scratch:
        report = Path(scratch, "sources")
        members: list[DevMember]
        if backup:
            members = [DrillMember(backup, ports, scratch, words, report)]
            source = args.backup or f"what was restored to {args.dir}"
            data = f"are a copy of {source}, and changes are deleted at the end"
        elif args.dir and (kept := node_to_copy(Path(args.dir), node_count)):
            member = DevMember(1, ports, scratch, words, report, kept.identity.nid)
            copy_as_single_node(kept, Path(member.folder), member.address)
            members = [member]
            data = f"are a copy of those in {args.dir}, and changes are deleted at the end"
        else:
            folder = args.dir or scratch
            numbers = range(1, node_count + 1)
            members = [DevMember(n, ports, folder, words, report, str(n)) for n in numbers]
            data = (
                f"are kept in {folder}" if args.dir else "are deleted at the end; --dir keeps them"
            )
        sources = SourceWatch(report) if reloads else None
        Supervisor(members, Terminal(members, out), sources, f"The data {data}.").run()
    return 0


def _backup(args: argparse.Namespace) -> str:
    """The backup to run on, or "" for an ordinary cluster. Raises ConfigError."""
    if args.backup and args.dir:
        raise ConfigError(f"--backup runs on a temporary copy, without --dir. {AS_CLUSTER}")
    if args.backup and not os.path.isfile(args.backup):
        raise ConfigError(
            f"there is no file {args.backup}. For an archive or a node's folder, run "
            "`pyraft-fast restore FOLDER --dir NEW`, and then `pyraft-fast dev --dir NEW`"
        )
    backup: str = args.backup or (restored_backup(Path(args.dir)) if args.dir else "")
    if backup and args.nodes not in (None, 1):
        raise ConfigError(f"restored data run on one node, as a drill. {AS_CLUSTER}")
    if args.dir and not backup and nids([path.name for path in Path(args.dir).glob("raft_*")]):
        sys.stderr.write(
            f"warning: dev keeps its nodes in {Path(args.dir, 'n1')} and so on, and does not use "
            f"the node's files in {args.dir} itself. To run on their data, use `pyraft-fast "
            f"restore {args.dir} --dir NEW`, and then `pyraft-fast dev --dir NEW`\n"
        )
    return backup


def _program_words(args: argparse.Namespace) -> list[str]:
    """The program with its arguments, or the flags for plain nodes. Raises ConfigError."""
    if args.module is not None:
        if not args.module:
            raise ConfigError("-m needs the name of a package or module")
        words = [sys.executable, "-m", *args.module, *args.program]
        if "--" in words:  # the program would take all flags behind it for plain arguments
            words.remove("--")
        return words
    words = list(args.program)
    if words[:1] == ["--"]:
        del words[0]
    first = words[0] if words else ""
    if first.endswith(".py") and not os.path.isfile(first):
        raise ConfigError(f"there is no file {first}")
    if os.path.isdir(first) and not shutil.which(first):
        raise ConfigError(
            f"to run a package, use `pyraft-fast dev -m {Path(first).resolve().name}`"
        )
    return words


def _parser() -> FlagParser:
    parser = tool_parser(
        "dev",
        "Run a cluster on this host, in one terminal, for trying things out.",
        EPILOG,
        usage="%(prog)s [FLAG ...] [PROGRAM | -m MODULE] [ARGUMENT ...]",
    )
    parser.add_argument("--nodes", type=int, metavar="N", help="how many (default: 3)")
    parser.add_argument(
        "--port",
        type=int,
        default=5010,
        help=f"the first node's port; the others follow in steps of {PORT_STEP}, and the status "
        "pages move with them (default: 5010)",
    )
    parser.add_argument(
        "--dir", metavar="FOLDER", help="keep the data here (default: a temporary folder)"
    )
    parser.add_argument("--backup", metavar="FILE", help="run a drill on this backup's data")
    parser.add_argument("--no-reload", action="store_true", help="ignore edits to the program")
    parser.add_argument(
        "-m", dest="module", nargs=argparse.REMAINDER, help="run a package or module by its name"
    )
    parser.add_argument(
        "program", nargs=argparse.REMAINDER, metavar="PROGRAM", help="what each node runs"
    )
    return parser


def _ports(count: int, first: int) -> list[int]:
    """Choose the nodes' ports. All must be free, or a node could join a stranger's cluster."""
    if not 1 <= count <= NODES_MAX:
        raise ConfigError(f"--nodes must be 1 to {NODES_MAX}")
    ports = [first + PORT_STEP * number for number in range(count)]
    if first < 1 or ports[-1] > PORT_MAX:
        raise ConfigError(f"--port must be 1 to {PORT_MAX - PORT_STEP * (count - 1)}")
    for port in (port + step for port in ports for step in (0, 1)):
        if not free_port(port):
            raise StartError(
                f"port {port} on {HOST} is not available; stop the program that holds it, or "
                "choose other ports with --port"
            )
    return ports
