"""The command line of `pyraft-fast recover`.

It reports what the files hold and what may be lost, and asks for confirmation: either `--yes` or
the node's id typed at a terminal. `_consensus.log.rescue` does the actual work.
"""

import argparse
import contextlib
import os
import random
import shlex
import socket
import time
from collections.abc import Sequence
from typing import Final, TextIO

from pyraft_fast._base.cluster_ids import recovered_cluster_id
from pyraft_fast._base.limits import GROUPS_MAX
from pyraft_fast._config.address import check_nid, parse_address
from pyraft_fast._config.files.described import default_to_node
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._consensus.log import rescue
from pyraft_fast._consensus.log.rescue import Survivor
from pyraft_fast._output.confirmation import confirm
from pyraft_fast._server.groups.launcher import folder_of
from pyraft_fast._server.groups.siblings import PORT_STEP, shifted
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast._store.agreement import NEEDS_RELEASE
from pyraft_fast._store.computed import system_command
from pyraft_fast._store.counters import RAISE, floor_after
from pyraft_fast.errors import ConfigError, StartError

DESCRIPTION: Final = """\
Turn a surviving node into a new one-node cluster after a majority of its cluster has been
lost for good. Use this only as a last resort. If a majority can still be started,
start it and remove the dead members with `raft node remove`.

Writes that other members acknowledged and this node never received are gone. Run with --dry-run on
every survivor, and recover the one with the highest last term, then the highest last index. The
node must be stopped. Its old files are kept in a folder beside the new ones.
"""
EPILOG: Final = """\
Afterwards start the node as usual, without -e. Every other node, an old member too, must join it
with an empty folder and -e; old members with their files are refused by name.

With --all-groups, choose a host that is behind in no group. If there is none, recover each group
where it is furthest ahead. Say that host 1 is ahead in group 0, and host 2 in group 1:

1. On host 1, run `pyraft-fast recover --dir n1`, and move the files n1/group-1/raft_* away.
2. On host 2, run `pyraft-fast recover --dir n2/group-1`, and move the files n2/raft_* away.
3. Start both hosts, with each other in -e. On host 2, which lacks group 0, write --group 0 in
   place of --groups.
4. When `pyraft-fast status` shows node 2 as ready, restart it with --groups as usual.

exit status: 0 done (or --dry-run said what would be done); 1 nothing was done, or an interrupted
run has to be repeated: the reason is the last line; 2 invalid flags.
"""
STOP_IT: Final = "stop it first"


def run(argv: Sequence[str], out: TextIO, terminal: TextIO | None = None) -> int:
    """Run the command and return its exit status. Prompts read from `terminal` if it is a TTY.

    Raises StartError or StorageError if recovery is impossible or refused, and ConfigError for
    invalid flags.
    """
    args = _parser().parse_args(argv)
    default_to_node(args)
    addr = str(parse_address(args.addr)) if args.addr else ""
    nid = _which_node(args.folder, args.nid)
    folders = {number: folder_of(args.folder, number) for number in range(1, GROUPS_MAX)}
    others = {
        n: at for n, at in folders.items() if os.path.isdir(at) and nid in rescue.list_nodes(at)
    }
    if not others:
        return _recover(args, args.folder, nid, addr, "", out, terminal)
    flags = f" --groups {max(others) + 1}"
    out.write(f"{args.folder} holds group 0, and also the groups {list(others)}.\n\nGROUP 0\n")
    _recover(args, args.folder, nid, addr, flags, out, terminal)
    if not args.all_groups:
        out.write(
            f"\nTHE GROUPS {list(others)} WERE LEFT AS THEY ARE. If they have lost their majority "
            "too, add --all-groups.\n"
        )
        return 0
    for number, folder in others.items():
        out.write(f"\nGROUP {number}\n")
        own = addr and shifted(addr, number * PORT_STEP)
        _recover(args, folder, nid, own, None, out, terminal)
    return 0


def _recover(
    args: argparse.Namespace,
    folder: str,
    nid: str,
    addr: str,
    flags: str | None,
    out: TextIO,
    terminal: TextIO | None,
) -> int:
    """Recover one folder. `flags` complete its command line; None if another node starts it."""
    lock = lock_folder(folder, nid, advice=STOP_IT, traceless=args.dry_run)
    try:
        if rescue.is_unfinished(folder, nid):
            out.write(f"An interrupted recover of node {nid} in {folder} can be finished.\n")
            if not args.dry_run:
                _confirm(nid, args.yes, out, terminal)
                _print_next_steps(folder, nid, rescue.finish(folder, nid), flags, out)
            return 0
        survivor = rescue.examine(folder, nid)
        addr = addr or (survivor.me.addr if survivor.me is not None else "")
        if not addr:
            raise ConfigError(f"node {nid} is not in its member list; give its address with -a")
        out.write(report(survivor, addr))
        if args.dry_run:
            out.write("\nDry run: nothing was changed.\n")
            return 0
        _confirm(nid, args.yes, out, terminal)
        cluster = recovered_cluster_id(random.SystemRandom())
        backup = rescue.rescue(survivor, cluster, addr, commands=_first_commands(survivor))
        out.write(f"\nNode {nid} is now the one member of cluster {cluster:016x}.\n")
        _print_next_steps(folder, nid, backup, flags, out, addr)
        return 0
    finally:
        if lock >= 0:
            os.close(lock)


def _first_commands(survivor: Survivor) -> list[bytes]:
    """The commands that precede all of the new cluster's, whatever its level.

    Release 0.12 does not know the second. It stops at the first, whose name tells it why.
    """
    floor = floor_after(survivor.last_time_ms)
    return [system_command([NEEDS_RELEASE[13]]), system_command([RAISE, floor])]


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("recover", DESCRIPTION, EPILOG)
    parser.add_argument("--dir", dest="folder", help="folder of the survivor's files")
    parser.add_argument(
        "-i", dest="nid", metavar="ID", help="node id (optional if the folder has only one)"
    )
    parser.add_argument(
        "-a", dest="addr", metavar="IP:PORT", help="its address from now on (default: as before)"
    )
    parser.add_argument(
        "--all-groups", action="store_true", help="recover every group of a host with --groups"
    )
    parser.add_argument("--dry-run", action="store_true", help="only report what would be done")
    parser.add_argument("--yes", action="store_true", help="do it without asking")
    return parser


def _which_node(folder: str, nid: str | None) -> str:
    found = rescue.list_nodes(folder)
    if nid is not None:
        nid = check_nid(socket.gethostname() if nid == "HOSTNAME" else nid)
        if found and nid not in found:
            raise StartError(f"{folder} holds no log of node {nid}, but of {', '.join(found)}")
        return nid
    if len(found) == 1:
        return found[0]
    if not found:
        raise StartError(f"{folder} holds no log of any node: there is nothing to recover")
    raise ConfigError(f"{folder} holds files of several nodes ({', '.join(found)}); choose with -i")


def _confirm(nid: str, yes: bool, out: TextIO, terminal: TextIO | None) -> None:
    if not yes:
        confirm(nid, f"the node's id ({nid})", out, terminal)


def report(survivor: Survivor, addr: str) -> str:
    """Describe what the files hold and what may be lost."""
    identity, me = survivor.identity, survivor.me
    role = "no member of its cluster in its own files" if me is None else me.role
    stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(survivor.last_time_ms / 1000))
    snapshot = survivor.snapshot
    lines = [
        f"Files of node {identity.nid} in {survivor.folder}:",
        f"  node             {identity.nid} ({role}), incarnation {identity.incarnation}",
        f"  address          {addr}",
        f"  cluster          {identity.cluster:016x}",
        f"  term             {survivor.term} (of the last entry: {survivor.last_term})",
        f"  last index       {survivor.last}, written {stamp} UTC by the cluster's clock",
        f"  committed        up to index {survivor.commit}, as far as this node was told",
        f"  snapshot         {'none' if snapshot is None else os.path.basename(snapshot.path)}",
    ]
    lines += [f"  note             {note}" for note in survivor.warnings]
    lines += ["", "THIS MAKES A NEW CLUSTER OF THIS NODE ALONE, AND MAY LOSE WRITES:"]
    lines += _warnings(survivor)
    if survivor.others:
        lines += ["", "These members will not be part of it:"]
        lines += [f"  {m.nid} at {m.addr} ({m.role})" for m in survivor.others]
    return "\n".join(lines) + "\n"


def _warnings(survivor: Survivor) -> list[str]:
    lines = [
        "- Writes that others acknowledged and this node never received are gone for good.",
        "- Lock tokens, job ids and Config versions jump ahead, so that none is issued twice.",
        "  Counters of your own go back; raise them with `pyraft-fast repair set`.",
        "- Restart the programs that hold a lock or watch a Config.",
    ]
    if survivor.doubtful:
        lines += [
            f"- After index {survivor.commit}, entries not known to be committed: "
            f"{survivor.doubtful}; commands in them: {survivor.doubtful_commands}.",
            "  They will be taken as committed, since a majority may have acknowledged them; so",
            "  writes that were answered with UNCERTAIN, or not at all, may show.",
        ]
    else:
        lines.append("- All entries here are known to be committed; other nodes may have had more.")
    if survivor.others:
        lines += [
            "- Restarting a majority of the old members would give you two clusters, so make",
            "  sure that they stay stopped. They can join the new one after their folders are "
            "emptied.",
        ]
    return lines


def _print_next_steps(
    folder: str, nid: str, backup: str, flags: str | None, out: TextIO, addr: str = "IP:PORT"
) -> None:
    words = ["pyraft-fast", "-i", nid, "-a", addr, "--dir", folder]
    out.write(f"The old files are kept in {backup}.\n")
    if flags is None:
        return
    out.write(f"Start it:          {shlex.join(words)}{flags}\n")
    others = f"pyraft-fast -i ID -a IP:PORT -e {shlex.quote(addr)}{flags}"
    out.write(f"Let others join:   {others}   (in an empty folder)\n")
    out.write(
        "Add the nodes' usual flags, such as those for passwords, the secret and TLS. If they ran "
        "a program of yours, start that in place of pyraft-fast. This node votes now, so leave out "
        "--observer.\n"
    )
    with contextlib.suppress(OSError):
        out.flush()
