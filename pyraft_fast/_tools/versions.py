"""`pyraft-fast versions`: where a cluster stands, and what a program would do to it."""

import argparse
import json
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from typing import Any, Final, TextIO

from pyraft_fast._base.serialization import unpackb
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.connection_flags import (
    ADDRESS_HELP,
    DEFAULT_HELP,
    add_client_flags,
    client_options,
    default_address,
    explained,
    with_hosts,
)
from pyraft_fast._tools.data.download import write_file
from pyraft_fast._tools.replay.program import ReplayProgram
from pyraft_fast.client._backups import fetch
from pyraft_fast.client._threads import Client

DESCRIPTION: Final = """\
Show the versions that a running cluster has and those that its nodes could run. With --program,
try that program on a backup, and print its plan: what becomes of each field, with examples from the
data, and of each command, and what the release costs. The cluster's data stay unchanged.
"""
EPILOG: Final = """\
  pyraft-fast versions 10.0.0.1:5010
  pyraft-fast versions 10.0.0.1:5010 --program shop.py
  pyraft-fast versions 10.0.0.1:5010 --program app:node

exit status: 0 nothing is in the way; 1 the program would be refused or cannot read a value, a write
handler would be unavailable during the rollout, or the cluster did not answer; 2 invalid flags, or
a program that does not start.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Carry out the command; returns the exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    address = args.address or default_address()
    with tempfile.TemporaryDirectory(prefix="pyraft-fast-versions-") as folder:
        path = os.path.join(folder, "backup")
        client = Client(address, **client_options(address, args))
        with explained(), ProgressLine(sys.stderr) as progress, client:
            report = client.command("RAFT.VERSIONS")
            if args.program is not None:
                write_file(path, fetch(client, progress))
        if args.program is not None:
            with ReplayProgram(args.program, None) as program, ProgressLine(sys.stderr) as progress:
                program.ask("forecast", path, report)
                shown = ""
                for work, done, total in map(unpackb, program.blocks()):
                    if work.partition(":")[0] != shown:  # or the line might skip a long stage
                        progress.clear()
                    shown = work.partition(":")[0]
                    progress.show(work, done, total)
                report["program"] = program.value()
    report.pop("definitions", None)  # These checksums mean nothing to a reader.
    lines = [json.dumps(report, indent=2)] if args.json else _lines(report, args.program)
    out.writelines(f"{line}\n" for line in lines)
    return int(args.program is not None and bool(report["program"]["refused"]))


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("versions", DESCRIPTION, EPILOG)
    where = f"{ADDRESS_HELP} {DEFAULT_HELP}"
    parser.add_argument("address", nargs="?", type=with_hosts, metavar="ADDRESS", help=where)
    parser.add_argument(
        "--program",
        metavar="FILE",
        help="a file or package that has a node, with its flags in quotes; or MODULE:NODE",
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    add_client_flags(parser)
    return parser


def _lines(report: dict[str, Any], program: str | None) -> Iterator[str]:
    level, possible = report["level"], min(report["nodes"].values())
    advice = f"; all nodes know level {possible}" if possible > level else ""
    yield f"cluster: level {level}{advice}"
    for nid, known in report["nodes"].items():
        yield f"  node {nid} " + (f"knows level {known}" if known else "has not reported")
    for name, machine in report["machines"].items():
        version, possible = machine["version"], machine["possible"]
        state = f"version {version}, {machine['items']:,} items" if version else "no data yet"
        yield f"{name}: {state}" + (f"; all nodes have {possible}" if possible > version else "")
        for nid, versions in machine["nodes"].items():
            yield f"  node {nid} can run {', '.join(map(str, versions)) or 'none'}"
        for field in ("migration", "problem", "backup"):
            if machine[field]:
                yield f"  {field}: {machine[field]}"
        if removed := machine.get("removed"):
            yield f"  removed fields that may still have data: {', '.join(removed)}"
    for name, version in report["handlers"].items():
        yield f"handler {name}: version {version}"
    for name, nids in report["refused"].items():
        yield f"{name} is refused because of node {', '.join(nids)}"
    if program is not None:
        forecast = report["program"]
        yield f"with {program}:"
        yield from (f"  {line}" for line in forecast["changes"])
        yield from (f"  COST: {line}" for line in forecast["costs"])
        yield from (f"  REFUSED: {line}" for line in forecast["refused"])
        if not (forecast["changes"] or forecast["refused"]):
            yield "  the data need no migration"
