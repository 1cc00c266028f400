"""Chooses the group that gets a command, in a sharded cluster.

As in Redis Cluster, each key hashes to one of 16,384 slots, and each slot belongs to one group. The
client caches that map. A stale map only costs time: the wrong group answers MOVED with an address
of the right one, and the client corrects its map and tries again.
"""

from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._native._routing import slot_of
from pyraft_fast.errors import CommandError

# These commands need `Client(group=N)`, or one group's answer would pass for the whole cluster's.
PER_GROUP: Final = frozenset(
    {"dbsize", "flushall", "flushdb", "keys", "randomkey", "scan", "script"}
)
SCRIPTS: Final = frozenset({"eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"})
ANYWHERE: Final = -2  # in place of a slot: any group can answer
MACHINE: Final = -1  # in place of a slot: the command belongs to a machine, in group 0


def guess_slot(words: Sequence[Any], key_at: int) -> int | None:
    """Return the slot of a command's first key, MACHINE, ANYWHERE, or None if it has no key.

    `key_at` is the key's position according to COMMAND INFO, or 0 if that is not fixed. A wrong
    guess costs one redirection.
    """
    # For COMMAND INFO, only group 0 can describe a machine's command, which has a dot in its name:
    # "orders.add". Our own commands, such as RAFT.CLOCK, have one too, but all groups know them.
    if str(words[0]).lower() == "command":
        return MACHINE if "." in str(words[-1]).lower().removeprefix("raft.") else ANYWHERE

    # Its key is a machine's name, for which no group redirects.
    if str(words[0]).lower() == "raft.state":
        return MACHINE

    # A script's keys follow their count: EVAL script numkeys key ...
    if str(words[0]).lower() in SCRIPTS and len(words) > 3 and str(words[2]) != "0":
        key_at = 3
    return slot_of(words[key_at]) if 0 < key_at < len(words) else None


class GroupMap:
    """The owner of each slot, and the members of each group. Threads may share it.

    Commands without keys go to the group `home`, or to group 0 if that is None.
    """

    def __init__(self, home: int | None) -> None:
        self.is_sharded = False  # a node has said that there are groups
        self.stale_groups: set[int] = set()  # groups whose next command fetches the map first
        self.members: dict[int, list[Address]] = {}  # by group, with the leader first
        self.stays_home = False  # set by `Client.stay`: even commands with keys go to `home`
        self._home = home
        self._reachable = 0  # the group that last sent the map, and so is likely to be up
        self._owners = bytearray(SLOTS)  # the number of a group, by slot

    def learn(self, reply: list[dict[str, Any]]) -> int | None:
        """Update the map from a reply to RAFT.GROUPS. Returns the group of the replying node."""
        self.members = {
            group["group"]: list(map(parse_address, group["addresses"])) for group in reply
        }
        for listed in reply:
            for first, last in listed["slots"]:
                self._owners[first : last + 1] = bytes([listed["group"]]) * (last + 1 - first)
        self.stale_groups.clear()

        group: int | None = next((group["group"] for group in reply if group["is_mine"]), None)
        self._reachable = group or 0
        return group

    def group_of(self, name: str, slot: int | None) -> int | None:
        """The group for a command, or None if the map must be fetched. Raises CommandError."""
        slot = None if self.stays_home else slot
        group = self._choose(name, slot) if self.members else None
        return group if group in self.members and group not in self.stale_groups else None

    def _choose(self, name: str, slot: int | None) -> int:
        if slot == MACHINE:
            return 0
        if slot == ANYWHERE:
            return self._reachable
        if slot is not None:
            return self._owners[slot]

        if self._home is None and name.lower() in PER_GROUP:
            raise CommandError(f"{name} concerns one group; choose it with Client(..., group=N)")
        if (self._home or 0) not in self.members:
            raise CommandError(f"the cluster has no group {self._home}")
        return self._home or 0

    def moved(self, text: str) -> int:
        """Update the map from the "slot host:port" of a MOVED error, and return the slot.

        An unknown address means that groups or members have changed. The next command for that slot
        then fetches the whole map.
        """
        slot, _, endpoint = text.partition(" ")
        host, _, port = endpoint.rpartition(":")
        self.is_sharded = True
        for group, members in self.members.items():
            if Address(host, int(port)) in members:
                self._owners[int(slot)] = group
                break
        else:
            self.stale_groups.add(self._owners[int(slot)])
        return int(slot)
