"""`pyraft-fast dev`: runs a cluster in one terminal, and kills or restarts nodes on request."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import select
import signal
import tempfile
import time
from collections.abc import Sequence
from typing import Final, TextIO

from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._ipc.spawn import is_open
from pyraft_fast._tools.console.members import HOST, PORT_MAX, PORT_STEP, DevMember, free_port
from pyraft_fast._tools.data.query import DEV_PORTS
from pyraft_fast.errors import ConfigError, StartError

NODES_MAX: Final = 9
POLL_SECONDS: Final = 0.2
SLOW_START_SECONDS: Final = 20.0  # before we suggest what may be wrong
STOP_SECONDS_MAX: Final = 8.0
COLORS: Final = (36, 33, 35, 32, 34)
LOG_PREFIX: Final = re.compile(r"\[([A-Z]+)\]\[.*?\d{4}-\d\d-\d\d (\d\d:\d\d:\d\d\.\d{3})\d*\] ")
ROUTINE: Final = re.compile(r"\[INFO\]\[\d+-\d+\([lfc]\):")  # a node's own line
KEYS: Final = (
    "Type a key and Enter: k kills the leader, r brings it back, 1 to {} toggle a node, "
    "e starts over with empty data."
)
EPILOG: Final = """\
  pyraft-fast dev                        three nodes on 127.0.0.1:5010, 5020 and 5030
  pyraft-fast dev orders.py              your program, which calls raft.make_default_node()
  pyraft-fast dev uvicorn shop:app --port 800{n}
                                         any command that reads its node's flags from $NODE;
                                         {n} stands for the node's number
  pyraft-fast dev -- --fsync never       more flags for plain nodes

While it runs, type k and Enter to kill the leader, and r to bring it back. A node's number kills
or starts that node, and e deletes the data and starts over. Ctrl-C stops everything.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    words = args.program[1:] if args.program[:1] == ["--"] else args.program
    ports = _ports(args.nodes, args.port)
    if words and words[0].endswith(".py") and not os.path.isfile(words[0]):
        raise ConfigError(f"there is no file {words[0]}")
    with contextlib.ExitStack() as stack:
        folder = args.dir or stack.enter_context(tempfile.TemporaryDirectory(prefix="pyraft-fast-"))
        members = [DevMember(number, ports, folder, words) for number in range(1, args.nodes + 1)]
        data = f"are kept in {folder}" if args.dir else "are deleted at the end; --dir keeps them"
        Supervisor(members, out, f"The data {data}.").run()
    return 0


def _parser() -> FlagParser:
    parser = tool_parser(
        "dev",
        "Run a cluster on this host, in one terminal, for trying things out.",
        EPILOG,
        usage="%(prog)s [--nodes N] [--port PORT] [--dir FOLDER] [PROGRAM [ARGUMENT ...]]",
    )
    parser.add_argument("--nodes", type=int, default=3, metavar="N", help="how many (default: 3)")
    parser.add_argument(
        "--port",
        type=int,
        default=5010,
        help=f"the first node's port; the others follow in steps of {PORT_STEP} (default: 5010)",
    )
    parser.add_argument(
        "--dir", metavar="FOLDER", help="keep the data here (default: a temporary folder)"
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


class Supervisor:
    """Runs the members until it is told to stop, and shows their output."""

    def __init__(self, members: list[DevMember], out: TextIO, about_data: str) -> None:
        self._members = members
        self._out = out
        self._about_data = about_data
        self._has_colors = out.isatty() and not os.environ.get("NO_COLOR")
        self._keyboard = [0] if is_open(0) else []  # standard input, until it ends
        self._is_quiet = True  # starting and stopping take 50 routine lines, which we leave out
        self._stops = 0  # how often the user has asked us to stop

    def run(self) -> None:
        """Raises StartError if a node ends before the cluster is ready."""
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                signal.signal(number, self._ask_to_stop)
        signal.signal(signal.SIGTTIN, signal.SIG_IGN)  # in the background, reading fails instead
        self._print("Starting the nodes ...")
        try:
            for member in self._members:
                member.start()
            self._wait_until_ready()
            while not self._stops:
                if self._show_output(self._keyboard):
                    self._read_keys()
                self._report_ended()
            self._stop()
        finally:
            for member in self._members:
                member.kill()

    def _ask_to_stop(self, *_: object) -> None:
        self._stops += 1

    def _wait_until_ready(self) -> None:
        hint_at = time.monotonic() + SLOW_START_SECONDS
        while any(one.process and not one.passes("/readyz") for one in self._members):
            if self._show_output(self._keyboard):
                self._read_keys()
            if self._stops:
                return
            for member in self._members:
                if member.has_ended:
                    status = member.kill()
                    self._show_output()
                    hint = "see its lines above" if status else "does the program call node.run()?"
                    raise StartError(f"node {member.number} {_how(status)} while starting; {hint}")
            if time.monotonic() > hint_at:
                hint_at, self._is_quiet = float("inf"), False
                self._print(
                    "The nodes are not ready yet. A program must create its node with "
                    'raft.make_default_node(), or with variable="NODE" in a web server.'
                )
        self._show_output()
        self._is_quiet = False
        self._print("The cluster is ready.")
        for member in self._members:
            self._print(f"  node {member.number}   {member.address}   status page {member.page}")
        ports = [member.address.rpartition(":")[2] for member in self._members]
        command = f"pyraft-fast status {','.join(ports)}".removesuffix(f" {DEV_PORTS}")
        self._print(f"Try `redis-cli -p {ports[0]}` or `{command}` in another terminal.")
        self._print(KEYS.format(len(self._members)))
        self._print(f"Ctrl-C stops everything. {self._about_data}\n")

    def _stop(self) -> None:
        """Let the nodes stop cleanly, unless they take too long or the user insists."""
        self._print("Stopping.")
        self._is_quiet = True
        for member in self._members:
            member.terminate()
        until = time.monotonic() + STOP_SECONDS_MAX
        while self._stops < 2 and time.monotonic() < until:
            if all(member.process is None or member.has_ended for member in self._members):
                return
            self._show_output()

    def _report_ended(self) -> None:
        for member in self._members:
            if member.has_ended:
                status = member.kill()
                self._show_output()
                self._print(f"Node {member.number} {_how(status)}. Type r to start it again.")

    # Input

    def _read_keys(self) -> None:
        try:
            typed = os.read(0, 1024).decode(errors="replace")
        except OSError:
            typed = ""
        if not typed:
            self._keyboard = []
        for key in typed.lower().split():
            self._obey(key)

    def _obey(self, key: str) -> None:
        numbered = {str(member.number): member for member in self._members}
        if key in numbered:
            self._toggle(numbered[key])
        elif key == "k":
            leader = next((member for member in self._members if member.passes("/leader")), None)
            if leader is None:
                self._print("No node leads at the moment. A leader needs a majority of the nodes.")
            else:
                self._toggle(leader)
        elif key == "r":
            stopped = [member for member in self._members if member.process is None]
            for member in stopped:
                self._toggle(member)
            if not stopped:
                self._print("All nodes are running.")
        elif key == "e":
            self._start_over()
        elif key == "q":
            self._ask_to_stop()
        else:
            self._print(KEYS.format(len(self._members)))

    def _start_over(self) -> None:
        for member in self._members:
            member.kill()
        for member in self._members:
            member.erase()
            member.start()
        self._print("Deleted the data, and started all nodes again.")

    def _toggle(self, member: DevMember) -> None:
        if member.process is None:
            self._print(f"Starting node {member.number}.")
            member.start()
        else:
            member.kill()
            self._print(f"Killed node {member.number}. Type r to bring it back.")

    # Output

    def _show_output(self, also: Sequence[int] = ()) -> bool:
        """Show the nodes' lines for a moment. Returns True early if one of `also` is readable."""
        until = time.monotonic() + POLL_SECONDS
        while (left := until - time.monotonic()) > 0:
            pipes = {member.output: member for member in self._members if member.output >= 0}
            readable = select.select([*pipes, *also], [], [], left)[0]
            for member in (pipes[fd] for fd in readable if fd in pipes):
                mark = self._styled(f"node {member.number} |", COLORS[member.number % len(COLORS)])
                for line in member.read():
                    if not (self._is_quiet and ROUTINE.match(line)):
                        self._write(f"{mark} {shortened(line)}")
                    if member is self._members[0] and "was stored with other fields" in line:
                        self._print("To delete the data and start over, type e and Enter.")
            if any(fd in also for fd in readable):
                return True
        return False

    def _print(self, text: str) -> None:
        self._write(self._styled(text, 1))

    def _styled(self, text: str, code: int) -> str:
        return f"\x1b[{code}m{text}\x1b[0m" if self._has_colors else text

    def _write(self, line: str) -> None:
        try:
            self._out.write(line + "\n")
            self._out.flush()
        except OSError:  # the terminal or the pipe is closed
            self._stops = self._stops or 1


def shortened(line: str) -> str:
    """Keep only the time of day of a log line's prefix, and its level unless that is INFO."""
    found = LOG_PREFIX.match(line)
    if found is None:
        return line
    level = "" if found[1] == "INFO" else f"{found[1]} "
    return f"{found[2]} {level}{line[found.end() :]}"


def _how(status: int) -> str:
    return f"ended with status {status}" if status >= 0 else f"was killed by signal {-status}"
