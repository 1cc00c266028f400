"""`--groups N`: runs the same program once for each group, each in its own process.

Group n uses the given ports plus 2n, and the folder `group-n` inside the given one. Group 0 uses
both as they are, so an existing cluster becomes group 0. If a node is shut down, or that of
group 0 fails, all are stopped. Any other node that fails is started again, and the rest go on.
"""

import argparse
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyraft_fast._base.limits import GROUPS_MAX
from pyraft_fast._config.address import listed_members
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.platform import signal_when_orphaned, take_signal
from pyraft_fast._server.groups.siblings import PORT_STEP, VARIABLE, shifted
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.manifest import remains
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.segments import is_blank
from pyraft_fast.errors import ConfigError, StartError, StorageError

logger = get_logger(__name__)

PAUSE_SECONDS_MAX: Final = 30.0  # before a node that has failed starts again
SIGNAL_SECONDS: Final = 0.5  # before we see a signal that went to another thread
RESTORE_POLL_SECONDS: Final = 0.1


def folder_of(folder: str, number: int) -> str:
    """Where a group keeps its files."""
    return os.path.join(folder, f"group-{number}") if number else folder


def _was_used(folder: str, nid: str) -> bool:
    try:
        if names.segments(os.listdir(folder), nid):
            return not is_blank(OS_DISK, folder, nid)
        return bool(remains(folder, nid))
    except StorageError:  # its own node says what is damaged, and the other groups run
        return True
    except OSError:
        return False


def _is_restoring(folder: str, nid: str) -> bool:
    """Whether `restore` has prepared group 0, and its node has no cluster yet."""
    return os.path.exists(NodeFile.RESTORE.path(folder, nid)) and not _was_used(folder, nid)


def _check(argv: Sequence[str], args: argparse.Namespace) -> None:
    """Raise RaftException if the groups cannot be started like this."""
    for word in flags_of(args, 1):
        if (flag := word.partition("=")[0]) in args.raft_taken:
            raise ConfigError(f"--groups needs {flag}; rename the program's flag")
    if any(word.rpartition("=")[2].startswith(("/dev/fd/", "/dev/stdin")) for word in argv):
        raise ConfigError("several groups cannot read one pipe; use a file or the environment")
    found = [
        number
        for number in range(GROUPS_MAX)
        if _was_used(folder_of(args.folder, number), args.nid)
    ]
    if found and found[0] != 0:
        raise StartError(
            f"{folder_of(args.folder, found[0])} has data but group 0 has none, and a new group 0 "
            "would serve the same slots. If other hosts still serve group 0, keep the folder: "
            "start with --group 0 in place of --groups until this node is ready, then as usual. To "
            "start over without the data, move all group folders away"
        )
    if left_out := [number for number in found if number >= args.group_count]:
        logger.warning("the groups %s have files here, but --groups leaves them out", left_out)


def flags_of(args: argparse.Namespace, number: int) -> list[str]:
    """The flags that follow the given ones for a group, and override them. Raises ConfigError."""
    step, members = number * PORT_STEP, listed_members(args.ensemble_map)
    flags = {"--group": str(number), "-i": args.nid, "-a": shifted(args.addr, step)}
    if args.bind:  # a file's default for it does not apply once -a is given
        flags["--bind"] = args.bind
    if members:
        listed = (f"{nid}/{shifted(at, step)}".removeprefix("/") for nid, at in members)
        flags["-e"] = ",".join(listed)
    if number:
        flags["--dir"] = folder_of(args.folder, number)
        flags["--group-seeds"] = ",".join([args.addr, *(address for _, address in members)])
        if args.tls_port:
            flags["--tls-port"] = str(args.tls_port + step)
        if args.http:
            flags["--http"] = shifted(args.http, step)
        if args.unix_socket:
            flags["--unixsocket"] = f"{args.unix_socket}.group-{number}"
        if args.logfile:
            flags["-logfile"] = f"{args.logfile}.group-{number}"
    words = [f"{flag}={value}" for flag, value in flags.items()]
    return [*words, "-l", ""] if number and args.load else words


def launch(argv: Sequence[str], args: argparse.Namespace) -> int:
    """Run the nodes until they are stopped, and return the exit status."""
    _check(argv, args)
    is_own = sys.argv[1:] == list(argv)  # then the same command line finds the same modules
    program = [sys.executable, *(sys.orig_argv[1:] if is_own else ["-m", "pyraft_fast", *argv])]
    commands = [[*program, *flags_of(args, number)] for number in range(args.group_count)]

    awaited = {signal.SIGCHLD, signal.SIGHUP, signal.SIGINT, signal.SIGTERM}
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:  # under nohup
        awaited.remove(signal.SIGHUP)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    if threading.current_thread() is threading.main_thread():
        # The program's imports may have started threads, which do not block these signals.
        for caught in awaited - {signal.SIGCHLD}:
            signal.signal(caught, lambda number, _: signal.raise_signal(number))
    die_with_us = signal_when_orphaned(signal.SIGKILL)

    def prepare() -> None:
        os.setsid()  # Ctrl-C reaches each node once, through us
        die_with_us()  # no orphan may keep a port
        for caught in awaited:
            signal.signal(caught, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    def start(number: int) -> subprocess.Popen[bytes]:
        environment = {**os.environ, VARIABLE: str(os.getpid())}
        try:
            return subprocess.Popen(commands[number], preexec_fn=prepare, env=environment)
        except OSError as error:
            raise StartError(f"cannot start group {number}: {error.strerror}") from None

    nodes: dict[int, subprocess.Popen[bytes]] = {}
    try:
        _supervise(
            nodes, len(commands), start, awaited, lambda: _is_restoring(args.folder, args.nid)
        )
    finally:
        failed = [node.returncode for node in nodes.values() if node.poll()]
        for node in nodes.values():
            node.terminate()
        statuses = [node.wait() for node in nodes.values()]
        failed += [status for status in statuses if status not in (0, -signal.SIGTERM)]
    return max(failed[0], 1) if failed else 0


def _supervise(
    nodes: dict[int, subprocess.Popen[bytes]],
    count: int,
    start: Callable[[int], subprocess.Popen[bytes]],
    awaited: set[signal.Signals],
    is_restoring: Callable[[], bool],
) -> None:
    """Keep `nodes` running until a signal arrives, one is shut down, or that of group 0 ends."""
    due = dict.fromkeys(range(count), 0.0)  # when each missing node starts
    pauses = dict.fromkeys(due, 0.0)
    started: dict[int, float] = {}
    while True:
        now = time.monotonic()
        for number in [number for number, at in due.items() if at <= now]:
            # Only group 0 can tell whether -e leads to a cluster that this host must not join. The
            # other groups have empty folders, and would join that cluster's groups meanwhile.
            if number and is_restoring():
                due[number] = now + RESTORE_POLL_SECONDS
                continue
            nodes[number], started[number] = start(number), now
            del due[number]

        caught = take_signal(awaited, min([now + SIGNAL_SECONDS, *due.values()]) - now)
        if caught not in (None, signal.SIGCHLD):
            return

        for number, node in list(nodes.items()):
            if (status := node.poll()) is None:
                continue
            if number == 0 or status == 0:
                return

            del nodes[number]
            now = time.monotonic()
            # The pauses are 1, 2, 4 ... 30 s, and start over once a node has run for 30 s.
            before = pauses[number] if now - started[number] < PAUSE_SECONDS_MAX else 0.0
            pauses[number] = min(max(2 * before, 1.0), PAUSE_SECONDS_MAX)
            due[number] = now + pauses[number]
            logger.error(
                "the node of group %d has ended with status %d, and starts again in %.0f s; the "
                "other groups go on",
                number,
                status,
                pauses[number],
            )
