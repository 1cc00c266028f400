"""The command line of `pyraft-fast replay`."""

import argparse
from collections.abc import Callable, Sequence
from typing import Final, TextIO

from pyraft_fast._config.flags import tool_parser
from pyraft_fast._tools.replay.comparison import with_program, with_snapshot
from pyraft_fast._tools.replay.history import NodeHistory
from pyraft_fast._tools.replay.report import lines
from pyraft_fast.errors import RaftException

DESCRIPTION: Final = """\
Run a node's log through a program's handlers, and list the commands that would have a different
effect. Use it before you deploy changed handlers.

Without --before, the resulting data are compared with the newest snapshot. With it, both
programs run side by side, and every command's answer and changes are compared.

Each program runs in its own process, up to the point where it would start its node:
no port is opened, and no file of the node is changed.
"""
EPILOG: Final = """\
  pyraft-fast replay n1 --program my_node.py
  pyraft-fast replay n1 --program my_node.py --before old/my_node.py
  pyraft-fast replay n1 --program "my_node.py --every 5"      (a program with flags of its own)
  pyraft-fast replay n1 --program "-m uvicorn orders:app"     (one that is started as a module)

Only writes that are still in the Raft log are covered. Writes of machines never differ, because
the Raft log holds their results.

exit status: 0 nothing differs; 1 something does; 2 nothing was compared: wrong flags, files that
cannot be used, or a program that does not get to the start of a node.
"""


def run(argv: Sequence[str], put_out: Callable[[str], None], err: TextIO) -> int:
    """Run the command and return its exit status. `put_out("")` flushes the output."""
    args = _parser().parse_args(argv)
    try:
        history = NodeHistory(args.files, args.nid)
        if args.before is None:
            verdict = with_snapshot(history, args.program)
        else:
            verdict = with_program(history, args.before, args.program)
        for line in lines(verdict, history.warnings):
            put_out(line + "\n")
        put_out("")
    except RaftException as error:
        err.write(f"pyraft-fast: {error}\n")
        return 2
    return int(verdict.differs)


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("replay", DESCRIPTION, EPILOG)
    parser.add_argument(
        "files", nargs="+", metavar="FILES", help="the node's folder, or logs and snapshots of it"
    )
    parser.add_argument(
        "--program", required=True, metavar="FILE", help="the program whose handlers to run"
    )
    parser.add_argument(
        "--before", metavar="FILE", help="the program that the log was written with, to compare"
    )
    parser.add_argument(
        "-i", dest="nid", metavar="ID", help="node id (optional if there is only one node)"
    )
    return parser
