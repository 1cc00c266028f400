"""`pyraft-fast import`: its flags, progress display and final report.

The source decides who does the copying: `rounds` for a running Redis, `files` for a file, and
`_server.zookeeper.importer` for a ZooKeeper. A key that cannot be imported does not stop the rest.
`ImportTarget` collects such *refusals*, and we list them at the end.

A *round* is one pass over all keys of a running server. `--follow` repeats it until Ctrl-C.
"""

import argparse
import signal
import sys
import time
from collections.abc import Sequence
from types import FrameType
from typing import Final, TextIO

from pyraft_fast._config.flags import tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.connection_flags import (
    ADDRESS_HELP,
    add_client_flags,
    client_options,
    explained,
    read_cluster,
    read_password,
    with_hosts,
)
from pyraft_fast._tools.data.deadlines import check_clocks
from pyraft_fast._tools.data.files import copy_file
from pyraft_fast._tools.data.outages import Outages
from pyraft_fast._tools.data.rounds import Copier, RoundTotals, UncopiedKeys
from pyraft_fast._tools.data.source import PASSWORD_VARIABLE, ImportSource, is_url, read_url
from pyraft_fast._tools.data.target import ImportTarget
from pyraft_fast.errors import ConfigError
lazy from pyraft_fast._server.zookeeper.importer import copy_tree

REFUSALS_SHOWN: Final = 1000
PAUSE_SECONDS: Final = 1.0  # between rounds; longer if the last round took longer
POLL_SECONDS: Final = 0.05
DELETE_DELAY_SECONDS: Final = 5  # time to press Ctrl-C before --delete removes anything
EXAMPLES_SHOWN: Final = 3
DESCRIPTION: Final = """\
Copy keys, their deadlines and functions into a running cluster. The source is a running Redis or
Valkey, an RDB file, an AOF file or folder, or a backup. It unpacks gzip and zstd. If the cluster
has another value for any of the keys, nothing is imported. From a ZooKeeper, it copies the tree.
"""
EPILOG: Final = """\
  pyraft-fast import redis://10.0.0.9:6379 --to 10.0.0.1:5010
  pyraft-fast import redis://10.0.0.9:6379/0 --to 10.0.0.1:5010 --follow
  pyraft-fast import dump.rdb.gz --to 10.0.0.1:5010
  pyraft-fast import appendonlydir --to 10.0.0.1:5010
  pyraft-fast import zk://10.0.0.9:2181 --to 10.0.0.1:5010

With --follow, the command keeps copying changes and deletions. To switch over, stop all writes to
the source and press Ctrl-C. After one last round, the cluster has everything. Each round reads
every value of the source, and needs about 200 bytes of memory per key.

The last round also reads the cluster's keys, so it takes longer. Deadlines are copied as points in
time.

--delete also removes keys that you have written to the cluster yourself. It leaves alone the
databases that are empty in the source. If slots of a Redis Cluster move during an import, run it
again with --delete.

A compressed or piped file needs room for a plain copy in TMPDIR. An AOF or a ZooKeeper's
tree is read into this command's memory first.

Streams lose the record of XADD IDMP, so let producers finish their retries first. Entries that
XNACK has released stay pending under an empty consumer name, where XAUTOCLAIM finds them.

Znodes keep their data, versions, times, ACLs and sequence counters, and ephemeral ones are left
out. Containers and TTL nodes become persistent, so delete those yourself when they are no longer
needed. The ZooKeeper must accept connections without TLS.

Anything that could not be imported is listed with the reason.

exit status: 0 everything was imported; 1 something was not, or the import failed; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    if not is_url(args.source) and (args.follow or args.delete):
        raise ConfigError("--follow and --delete need a running server as the source, not a file")
    is_zookeeper = args.source.lower().startswith("zk://")
    if is_zookeeper and (args.follow or args.delete):
        raise ConfigError("--follow and --delete do not work with a ZooKeeper as the source")

    options = client_options(args.to, args)
    target = ImportTarget(read_cluster(args.to), options, args.replace or args.delete)
    progress = ProgressLine(sys.stderr or out)
    with explained(), progress, Outages(args.to, options, progress.warn), target:
        if is_zookeeper:
            password = read_password(args.source_password_file, PASSWORD_VARIABLE)
            count = copy_tree(args.source, password, target.client(0), progress.show, progress.warn)
            progress.clear()
            out.write(f"{count:,} znodes were written\n")
            return 0

        if is_url(args.source):
            named = read_url(args.source)
            password = named.password or read_password(args.source_password_file, PASSWORD_VARIABLE)
            with ImportSource(named._replace(password=password)) as source:
                check_clocks(source, target.client(0))
                removed = _copy_server(source, target, args, progress)
        else:
            removed = 0
            copy_file(args.source, target, progress.show, progress.warn)
        progress.clear()
        gone = f", and {removed:,} removed" if removed else ""
        out.write(f"{target.taken:,} keys were written{gone}\n")
        return _report(target, out)


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("import", DESCRIPTION, EPILOG)
    parser.add_argument(
        "source",
        metavar="SOURCE",
        help="redis://USER:PASSWORD@HOST:PORT/DB (rediss:// with TLS; all databases, if none is "
        "named), zk://HOST:PORT, a file, or a folder",
    )
    parser.add_argument(
        "--to", required=True, type=with_hosts, metavar="ADDRESS", help=ADDRESS_HELP
    )
    parser.add_argument(
        "--replace", action="store_true", help="overwrite keys and functions of the same names"
    )
    parser.add_argument("--follow", action="store_true", help="keep copying changes until Ctrl-C")
    parser.add_argument(
        "--delete",
        action="store_true",
        help="like --replace, and remove keys that a source server lacks, in the databases that it "
        "uses; keys of other masters of a Redis Cluster are kept",
    )
    parser.add_argument(
        "--source-password-file",
        metavar="PATH",
        help=f"a file with the source's password (default: the variable {PASSWORD_VARIABLE})",
    )
    add_client_flags(parser)
    return parser


class Cutover:
    """Handles Ctrl-C: the first requests a final round, and the second exits at once."""

    def __init__(self) -> None:
        self.is_asked = False
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self._ask)

    def _ask(self, number: int, frame: FrameType | None) -> None:
        if self.is_asked:
            raise KeyboardInterrupt
        self.is_asked = True

    def wait(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        while not self.is_asked and time.monotonic() < until:
            time.sleep(POLL_SECONDS)


def _copy_server(
    source: ImportSource, target: ImportTarget, args: argparse.Namespace, progress: ProgressLine
) -> int:
    """Copy a running server, and return the number of keys removed."""

    def on_progress(done: int, total: int) -> None:
        progress.show(f"{done:,} of {total:,} keys", done, total)

    copier = Copier(source, target, on_progress)
    copier.check()
    removed = _round(copier, progress, args.follow)[0].removed
    if args.delete:
        removed += _remove_others(copier.find_others(), target, progress)
    if not args.follow:
        return removed

    cutover = Cutover()
    progress.print_line("Press Ctrl-C when nothing writes to the source any more.", is_needed=True)
    seconds = PAUSE_SECONDS
    is_last = False
    while not is_last:
        cutover.wait(max(PAUSE_SECONDS, seconds))
        is_last = cutover.is_asked  # the final round must start after Ctrl-C to see every write
        count, seconds = _round(copier, progress, True, is_last)
        removed += count.removed
    return removed


def _remove_others(others: UncopiedKeys, target: ImportTarget, progress: ProgressLine) -> int:
    """Say which keys `--delete` is about to remove, remove them, and return their number."""
    if others.unknown:
        progress.warn(
            f"keeping {others.unknown:,} keys that belong to other masters or are not readable"
        )
    if not others.absent:
        return 0

    examples = ", ".join(f"{key!r:.60}" for _, key in others.absent[:EXAMPLES_SHOWN])
    progress.warn(f"removing {len(others.absent):,} keys that the source lacks, such as {examples}")
    if progress.is_watched:  # on a terminal, somebody can still object
        progress.print_line(f"To keep them, press Ctrl-C within {DELETE_DELAY_SECONDS} seconds.")
        time.sleep(DELETE_DELAY_SECONDS)

    for database, key in others.absent:
        target.send(database, ["DEL", key])
    target.flush()
    return len(others.absent)


def _round(
    copier: Copier, progress: ProgressLine, follows: bool, is_last: bool = False
) -> tuple[RoundTotals, float]:
    """Run one round and print its totals. Return them, and the seconds that it took.

    Unless it `follows`, the totals are printed only on a terminal.
    """
    began = time.monotonic()
    count = copier.round(is_last)
    seconds = time.monotonic() - began
    progress.print_line(
        f"{time.strftime('%H:%M:%S')}  {count.keys:,} keys checked, {count.sent:,} written, "
        f"{count.removed:,} removed in {seconds:.1f} s",
        is_needed=follows,
    )
    return count, seconds


def _report(target: ImportTarget, out: TextIO) -> int:
    """List what could not be imported, and return the exit status."""
    refusals = list(target.refusals.items())
    if not refusals:
        return 0
    out.write(f"{len(refusals):,} could not be imported:\n")
    for (database, key), reason in refusals[:REFUSALS_SHOWN]:
        where = f" in database {database}" if database else ""
        out.write(f"  {key!r:.200}{where}: {reason}\n")
    if len(refusals) > REFUSALS_SHOWN:
        out.write(f"  and {len(refusals) - REFUSALS_SHOWN:,} more\n")
    return 1
