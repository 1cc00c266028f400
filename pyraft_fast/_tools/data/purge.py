"""`pyraft-fast purge`: removes deleted data from the files of all members and groups.

Each node does its own work (`_server.snapshots.purge`). This command finds the members, and has
them take turns, so that their snapshots do not need memory at the same time. It keeps no state.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, TextIO

from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._output.confirmation import confirm
from pyraft_fast._output.progress import ProgressLine, time_left
from pyraft_fast._server.snapshots.purge import DONE, FAILED, RUNNING
from pyraft_fast._store.words import syntax_error
from pyraft_fast._tools.data.connection_flags import ADDRESS_HELP, add_client_flags
from pyraft_fast._tools.data.query import ask, ask_any, in_one_cluster, read_cluster
from pyraft_fast.client._addresses import ParsedAddresses
from pyraft_fast.errors import RaftException, printable

POLL_SECONDS: Final = 0.05
CLOCK_MARGIN_SECONDS: Final = 1.0  # nodes estimate the cluster's time a little differently
GRACE_SECONDS: Final = 3.0  # for remains to go by themselves, as with a client's next write
NODE_SECONDS_MAX: Final = 3600.0  # for one node's purge, most of which is its snapshot
DESCRIPTION: Final = """\
Remove all data that have been deleted so far from the files of every member. The cluster keeps
serving. Backups, archives and log output are not touched.

The cluster keeps each caller's latest answer, in case the call is sent again. Such an answer may
hold deleted data, so this command first waits about a minute for recent ones to expire. It also
empties the cache of Lua scripts, as SCRIPT FLUSH does. If anything else may still quote deleted
data, such as a timer's error or a Config's removed names, it fails and names the remedy.
"""
EPILOG: Final = """\
exit status: 0 the data are gone; 1 some may remain, or nothing was changed; 2 invalid flags.
"""
WARNING: Final = """\
This deletes their history and old log, and the copies that migrations, repairs and `recover` have
left in their folders. No mistake made before now can be undone from those folders afterwards.
Clients will have to send their Lua scripts again, as after SCRIPT FLUSH.
"""


class Member(NamedTuple):
    """A node, and what it has said about itself."""

    nid: str
    address: Address
    cluster: str  # the id of its group
    last_committed: int = 0
    is_leader: bool = False

    def __str__(self) -> str:
        return f"node {self.nid} at {self.address}" if self.nid else f"the node at {self.address}"


class Survey(NamedTuple):
    """The members' answers to RAFT.PURGE REMAINS; see `_server.snapshots.remains`."""

    indexes: dict[str, int]  # by group: the last entry that any member knows to be committed
    wait_ms: int
    remains: set[tuple[str, str, int]]  # the group, text and mark of each


class Roll:
    """The members of all groups, and why some of them are not purged."""

    def __init__(self, named: ParsedAddresses) -> None:
        self._named = named
        self.reached: list[Member] = []
        self.failures: dict[Member, str] = {}

    def call(self) -> None:
        """Ask one node for the others, and each of those again, since any may lag behind."""
        address, text = ask_any(self._named, "INFO")
        info = _fields(text)
        if "raft_role" not in info:
            raise RaftException(f"the server at {address} is not a pyraft-fast node")

        # The address that we were given may be a proxy's, so we use the node's own.
        own = parse_address(info["raft_node_addr"])
        seen = {own} if address.is_unix else set()  # it may serve nobody over TCP
        own = address if address.is_unix else own
        waiting = [Member(info["raft_node_id"], own, info["raft_cluster_id"])]
        if info.get("cluster_enabled") == "1":
            for flat in ask(self._named, address, "RAFT.GROUPS"):
                addresses = dict(zip(flat[::2], flat[1::2], strict=True))["addresses"]
                waiting += [Member("", parse_address(one), "") for one in addresses]

        while waiting:
            member = waiting.pop(0)
            if member.address not in seen:
                seen.add(member.address)
                waiting[:0] = self._visit(member)  # peers have names, so they go first

    def _visit(self, member: Member) -> list[Member]:
        """Record a member as reached or failed, and return its peers."""
        info = _fields(self.ask(member, "INFO", "raft") or "")
        if not info:
            return []
        cluster = info.get("raft_cluster_id", "")
        if not cluster or member.cluster not in ("", cluster):
            self.fail(member, "what answers there does not belong to this cluster")
            return []
        index, is_leader = int(info["raft_commit_index"] or 0), info["raft_role"] == "leader"
        self.reached.append(Member(info["raft_node_id"], member.address, cluster, index, is_leader))
        peers = [
            dict(part.split("=", 1) for part in text.split(",") if "=" in part)
            for name, text in info.items()
            if name.startswith("raft_peer") and name.removeprefix("raft_peer").isdigit()
        ]
        return [Member(peer["nid"], parse_address(peer["addr"]), cluster) for peer in peers]

    def ask(self, member: Member, *words: Any) -> Any:
        """Return a member's reply, or None if it has failed now or before."""
        if member in self.failures:
            return None
        try:
            return ask(self._named, member.address, *words)
        except RaftException as error:
            is_old = words[0] == "RAFT.PURGE" and str(syntax_error()) in str(error)
            self.fail(member, "its release is too old; upgrade it" if is_old else str(error))
            return None

    def fail(self, member: Member, reason: str) -> None:
        self.failures.setdefault(member, reason)


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    named = in_one_cluster(read_cluster(args.address, args))
    if not args.yes:
        _confirm(_called(named), out)
    roll = _called(named)  # anew, so that it covers what was deleted while we asked

    with ProgressLine(sys.stderr) as progress:
        _flush_scripts(roll)
        survey = _lasting_remains(roll, progress)
        # Leaders go first. Any snapshot that they send from then on is a purged one.
        members = sorted(roll.reached, key=lambda member: not member.is_leader)
        for done, member in enumerate(members):
            if _purge(roll, member, survey.indexes[member.cluster], progress, done):
                progress.clear()
                out.write(f"{member} is purged\n")
                out.flush()

    if roll.failures or survey.remains:
        texts = sorted({text for _, text, _ in survey.remains})
        causes = _listed(roll.failures) + "".join(f"  {printable(text)}\n" for text in texts)
        raise RaftException(
            f"deleted data may remain. Fix that, and run this command again:\n{causes.rstrip()}"
        )
    out.write("the deleted data are gone from the files of all members\n")
    return 0


def _called(named: ParsedAddresses) -> Roll:
    roll = Roll(named)
    roll.call()
    return roll


def _confirm(roll: Roll, out: TextIO) -> None:
    out.write("These members will be purged:\n")
    out.writelines(f"  {member}\n" for member in roll.reached)
    if roll.failures:
        out.write(f"These cannot be reached, and keep their files:\n{_listed(roll.failures)}")
    out.write(WARNING)
    confirm("yes", "yes", out, sys.stdin)


def _flush_scripts(roll: Roll) -> None:
    """Empty each group's cache of scripts, whose texts may have data in them."""
    members = sorted(roll.reached, key=lambda member: member.is_leader)
    for member in {member.cluster: member for member in members}.values():
        roll.ask(member, "RAFT.PURGE", "SCRIPTS")


def _lasting_remains(roll: Roll, progress: ProgressLine) -> Survey:
    """Wait for the remains that go by themselves, and return a survey with only the others."""
    before = _survey(roll)
    if not before.remains:
        return before
    seconds = max(before.wait_ms / 1000 + CLOCK_MARGIN_SECONDS, GRACE_SECONDS)
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        text = f"callers may still retry their latest writes: {time_left(left)}"
        progress.show(text, seconds - left, seconds)
        time.sleep(POLL_SECONDS)
    after = _survey(roll)
    return after._replace(remains=after.remains & before.remains)


def _survey(roll: Roll) -> Survey:
    indexes: dict[str, int] = {}
    wait_ms, remains = 0, set()
    for member in roll.reached:
        applied, its_wait_ms, found = roll.ask(member, "RAFT.PURGE", "REMAINS") or (0, 0, ())
        # Whichever node has acknowledged a deletion knows that it is committed.
        group = member.cluster
        indexes[group] = max(indexes.get(group, 0), member.last_committed, applied)
        wait_ms = max(wait_ms, its_wait_ms)
        remains |= {(group, text, mark) for text, marks in found for mark in marks}
    return Survey(indexes, wait_ms, remains)


def _purge(roll: Roll, member: Member, index: int, progress: ProgressLine, done: int) -> bool:
    """Purge one member up to `index`, after `done` others. Returns False if that has failed."""
    roll.ask(member, "RAFT.PURGE", "START", index)
    deadline = time.monotonic() + NODE_SECONDS_MAX
    while (status := roll.ask(member, "RAFT.PURGE", "STATUS")) is not None:
        state, text = status
        if state == DONE:
            return True
        if state != RUNNING:
            roll.fail(member, text if state == FAILED else "it has restarted meanwhile")
        elif time.monotonic() > deadline:
            roll.fail(member, f"it is still {text} after an hour")
        progress.show(f"{member}: {text}", done, len(roll.reached))
        time.sleep(POLL_SECONDS)
    return False


def _listed(failures: dict[Member, str]) -> str:
    return "".join(f"  {member}: {printable(reason)}\n" for member, reason in failures.items())


def _fields(info: str) -> dict[str, str]:
    return dict(line.split(":", 1) for line in info.splitlines() if ":" in line)


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("purge", DESCRIPTION, EPILOG)
    parser.add_argument("address", metavar="ADDRESS", help=ADDRESS_HELP)
    parser.add_argument("--yes", action="store_true", help="do it without asking")
    add_client_flags(parser)
    return parser
