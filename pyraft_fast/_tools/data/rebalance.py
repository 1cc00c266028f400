"""`pyraft-fast rebalance`: gives every group the same number of slots.

A new group starts without slots, and one that is to leave must give up all of its own. The groups
move the keys themselves (`_server.groups`). This command only plans the moves, starts them one at
a time, and waits. It keeps no state, so a second run plans from wherever the slots are then.
"""

import argparse
import contextlib
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TextIO

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._server.groups.gossip import STOPPING_ADVICE
from pyraft_fast._server.groups.slots import Slots
from pyraft_fast._server.groups.state import COPYING, FIRST, FROZEN, QUEUED, SUCCESS
from pyraft_fast._server.groups.topology import voters_needed
from pyraft_fast._tools.data.connection_flags import (
    ADDRESS_HELP,
    add_client_flags,
    client_options,
    explained,
    with_hosts,
)
from pyraft_fast._tools.data.outages import Outages
from pyraft_fast.client._base import OneCluster
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import CommandError, ConfigError

POLL_SECONDS: Final = 0.1
DESCRIPTION: Final = """\
Move slots until every group has the same number. The cluster keeps serving. If this command is
interrupted, the current move still finishes; run it again for the rest.

To move particular slots, send CLUSTER MIGRATESLOTS SLOTSRANGE FIRST LAST NODE ID to their group.
CLUSTER CANCELSLOTMIGRATIONS cancels the moves that are still copying.
CLUSTER GETSLOTMIGRATIONS shows each move, and why it failed. A move fails if the target passes
90 percent of its maxmemory, and the slots then stay where they were.
"""
EPILOG: Final = """\
To go back to one group:

1. Remove every group but 0, which cannot be removed, with --remove.
2. Restart the hosts one at a time, without --groups and --group. A node that keeps either flag
   would convert the cluster again.
3. Send CLUSTER UNGROUP to any node.
"""


class Step(NamedTuple):
    """A move of some slots from the group `source` to the group `target`."""

    source: int
    target: int
    slots: Slots


def plan(owned: Mapping[int, Slots], leaving: Collection[int]) -> list[Step]:
    """Return the moves that empty the `leaving` groups, and give all others an equal share.

    As few slots as possible move. Three groups get 5462, 5461 and 5461 of the 16384 slots, and the
    larger share goes to the group that has the most already.
    """
    left = dict(owned)  # each group's slots after the steps so far
    staying = sorted(set(owned) - set(leaving), key=lambda group: (-len(owned[group]), group))
    share, extra = divmod(SLOTS, len(staying))
    wanted = {group: share + (at < extra) for at, group in enumerate(staying)}

    steps = []
    for target in staying:
        for source in sorted(owned):
            surplus = len(left[source]) - wanted.get(source, 0)
            # Move as many as the source can spare and the target still needs, which may be none.
            if slots := left[source].highest(min(surplus, wanted[target] - len(left[target]))):
                left[source] -= slots
                left[target] |= slots
                steps.append(Step(source, target, slots))
    return steps


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    options, progress = client_options(args.address, args), ProgressLine(sys.stderr)
    outages = Outages(args.address, options, progress.warn)
    cluster = OneCluster()
    with explained(), progress, outages, contextlib.ExitStack() as stack:
        groups = stack.enter_context(cluster.bind(Client(args.address, **options))).groups()
        if not groups:
            raise ConfigError("this cluster has no groups; its nodes need --groups or --group")
        # Group 0 (FIRST) keeps the directory of all groups, so it cannot leave.
        if FIRST in args.remove or not set(args.remove) <= set(groups):
            raise ConfigError(f"--remove takes one of the groups {groups[1:]}")
        clients = {
            group: stack.enter_context(cluster.bind(Client(args.address, group=group, **options)))
            for group in groups
        }

        # An interrupted run may have left a move under way. Plan only when that has ended.
        for group, client in clients.items():
            _finished_moves(client, partial(_show, progress, f"group {group} is busy", 0, 0))
        rows = {group: _describe(clients[group]) for group in groups}
        owned = {group: Slots.of(row["slots"]) for group, row in rows.items()}
        steps, done = plan(owned, args.remove), 0
        for warning in _weaker_targets(steps, rows):
            progress.warn(warning)
        total = sum(len(step.slots) for step in steps)
        for at, step in enumerate(steps, 1):
            progress.clear()
            out.write(f"group {step.source} -> group {step.target}: slots {step.slots}\n")
            out.flush()
            if not args.dry_run:
                show = partial(_show, progress, f"move {at} of {len(steps)}", done, total)
                leader_id = _describe(clients[step.target])["leader_id"]
                _move(clients[step.source], leader_id, step, show)
            done += len(step.slots)
        progress.clear()

        # As in Redis Cluster, commands name a node. Here a node stands for its whole group.
        for group in () if args.dry_run else sorted(set(args.remove)):
            clients[FIRST].command("CLUSTER", "FORGET", _describe(clients[group])["leader_id"])
            out.write(f"group {group} has left the cluster. {STOPPING_ADVICE}\n")
    out.write("nothing was changed\n" if args.dry_run else "the slots are spread evenly\n")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("rebalance", DESCRIPTION, EPILOG)
    parser.add_argument("address", type=with_hosts, metavar="ADDRESS", help=ADDRESS_HELP)
    parser.add_argument(
        "--remove",
        type=int,
        action="append",
        default=[],
        metavar="GROUP",
        help="move all slots away from this group, and remove it from the cluster",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show the moves")
    add_client_flags(parser)
    return parser


def _describe(client: Client) -> Any:
    """Return the row of RAFT.GROUPS for the group that this client talks to."""
    return next(group for group in client.command("RAFT.GROUPS") if group["is_mine"])


def _weaker_targets(steps: Sequence[Step], rows: Mapping[int, Any]) -> Iterator[str]:
    """Warn of the moves to a group that survives fewer failures than their source."""
    for step in steps:
        source, target = (rows[group]["voters"] for group in (step.source, step.target))
        if 0 < target < voters_needed(source):
            yield (
                f"group {step.target} has fewer voters than group {step.source}, {target} against "
                f"{source}, so the keys that move there are less safe"
            )


def _show(progress: ProgressLine, title: str, done: int, total: int, move: dict[str, Any]) -> None:
    seconds = max(0, int(time.time()) - move["create_time"])
    trouble = f" (before: {move['message']:.60})" if move["message"] else ""
    progress.show(f"{title}: {move['state']}, {seconds} s{trouble}", done, total)


def _finished_moves(client: Client, show: Callable[[Any], None]) -> list[Any]:
    """Wait for a group's moves to end, and return them, newest first."""
    while True:
        moves: list[Any] = client.command("CLUSTER", "GETSLOTMIGRATIONS")
        unfinished = [move for move in moves if move["state"] in (QUEUED, COPYING, FROZEN)]
        if not unfinished:
            return moves
        show(unfinished[0])
        time.sleep(POLL_SECONDS)


def _move(source: Client, node_id: str, step: Step, show: Callable[[Any], None]) -> None:
    """Move slots to the group of node `node_id`, and wait. Raises CommandError if they stay."""
    earlier = {move["name"] for move in _finished_moves(source, show)}
    ends = [end for pair in step.slots.ranges for end in pair]
    reason = ""
    try:
        source.command("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *ends, "NODE", node_id)
    except CommandError as error:
        # The client may have resent the command, and been refused because the first try worked.
        # So only the list of moves tells whether it has failed.
        reason = str(error)

    for move in _finished_moves(source, show):
        if move["name"] not in earlier and move["slot_ranges"] == str(step.slots):
            if move["state"] == SUCCESS:
                return
            reason = move["message"] or move["state"]
    raise CommandError(f"slots {step.slots} stay in group {step.source}: {reason}")
