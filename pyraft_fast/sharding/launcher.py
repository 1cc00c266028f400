"""`pyraft-fast --groups N`: runs one node of each group on this machine, each in its own process.

Group n uses the given ports plus 2n, and the folder `group-n` inside the given one. Group 0 uses
both as they are, so an existing cluster becomes group 0. If one node ends, all are stopped, and
whatever supervises this process starts them again.
"""

from __future__ import annotations

import argparse
import ctypes
import logging
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from typing import Final

from pyraft_fast.address import Address, listed_members, parse_address
from pyraft_fast.errors import ConfigError, StartError
from pyraft_fast.limits import GROUPS_MAX
from pyraft_fast.storage import names
from pyraft_fast.storage.disk import OS_DISK
from pyraft_fast.storage.manifest import remains
from pyraft_fast.storage.segments import is_blank

logger = logging.getLogger(__name__)

PORT_STEP: Final = 2  # a node has one port for clients and one for its peers
PR_SET_PDEATHSIG: Final = 1


def _shifted(address: str, step: int) -> str:
    host, port = parse_address(address)
    return str(parse_address(str(Address(host, port + step))))


def _folder(args: argparse.Namespace, number: int) -> str:
    return str(os.path.join(args.folder, f"group-{number}") if number else args.folder)


def _was_used(folder: str, nid: str) -> bool:
    try:
        if names.segments(os.listdir(folder), nid):
            return not is_blank(OS_DISK, folder, nid)
        return bool(remains(folder, nid))
    except OSError:
        return False


def _check(argv: Sequence[str], args: argparse.Namespace) -> None:
    """Raise RaftException if the groups cannot be started like this."""
    if any(word.rpartition("=")[2].startswith(("/dev/fd/", "/dev/stdin")) for word in argv):
        raise ConfigError("several groups cannot read one pipe; use a file or the environment")
    found = [number for number in range(GROUPS_MAX) if _was_used(_folder(args, number), args.nid)]
    if found and found[0] != 0:
        raise StartError(
            f"{_folder(args, found[0])} has data but group 0 has none, and a new group 0 would "
            "serve the same slots; move all group folders away to rejoin or to start over"
        )
    if left_out := [number for number in found if number >= args.raft_group_count]:
        logger.warning("the groups %s have files here, but --groups leaves them out", left_out)


def flags_of(args: argparse.Namespace, number: int) -> list[str]:
    """The flags that follow the given ones for a group, and override them. Raises ConfigError."""
    step, members = number * PORT_STEP, listed_members(args.ensemble_map)
    flags = {"--group": str(number), "-i": args.nid, "-a": _shifted(args.addr, step)}
    if number:
        flags["--dir"] = _folder(args, number)
        flags["--group-seeds"] = ",".join([args.addr, *(address for _, address in members)])
        if members:
            listed = (f"{nid}/{_shifted(at, step)}".removeprefix("/") for nid, at in members)
            flags["-e"] = ",".join(listed)
        if args.tls_port:
            flags["--tls-port"] = str(args.tls_port + step)
        if args.http:
            flags["--http"] = _shifted(args.http, step)
        if args.logfile:
            flags["-logfile"] = f"{args.logfile}.group-{number}"
    words = [f"{flag}={value}" for flag, value in flags.items()]
    return [*words, "-l", ""] if number and args.load else words


def launch(argv: Sequence[str], args: argparse.Namespace) -> int:
    """Run the nodes until one ends or a signal arrives, and return the exit status."""
    _check(argv, args)
    is_own = sys.argv[1:] == list(argv)  # then the same command line finds the same modules
    program = [sys.executable, *(sys.orig_argv[1:] if is_own else ["-m", "pyraft_fast", *argv])]
    commands = [[*program, *flags_of(args, number)] for number in range(args.raft_group_count)]
    awaited = {signal.SIGCHLD, signal.SIGHUP, signal.SIGINT, signal.SIGTERM}
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:  # under nohup
        awaited.remove(signal.SIGHUP)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    prctl = ctypes.CDLL(None).prctl

    def prepare() -> None:
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # no orphan may keep a port
        os.setsid()  # Ctrl-C reaches each node once, through us
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    nodes: list[subprocess.Popen[bytes]] = []
    try:
        nodes.extend(subprocess.Popen(command, preexec_fn=prepare) for command in commands)
        while signal.sigwait(awaited) == signal.SIGCHLD:
            if any(node.poll() is not None for node in nodes):
                break
    except OSError as error:
        raise StartError(f"cannot start group {len(nodes)}: {error.strerror}") from None
    finally:
        failed = [node.returncode for node in nodes if node.poll()]
        for node in nodes:
            node.terminate()
        failed += [node.returncode for node in nodes if node.wait() not in (0, -signal.SIGTERM)]
    return max(failed[0], 1) if failed else 0
