"""Keeps clients out until this node knows the cluster's newest users.

Users are replicated state, so a node knows them only when it has caught up with the log. Until then
no client can write, or change the cluster. Operators must still be able to inspect a node that
replays a long log or finds no majority. For that the node keeps a copy of the users in a file.

Suppose a password was revoked in entry 900, and the node has replayed 500 entries. The users in its
data would still accept that password, and those in the copy do not.

The file holds `[cluster id, rules]`. The rules are None if they were too large, or have changed
since the last save. A node that starts with such a file allows nothing until it has caught up.
"""

import contextlib
from typing import Final

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.spec import SPECS, UNDESCRIBED
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Availability, Standing
from pyraft_fast._server.replica.readiness import Readiness
from pyraft_fast._server.replica.subsystem import ReplicaContext
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import SMALL_BYTES_MAX, read_small, write_small
from pyraft_fast._store.words import Words
from pyraft_fast.errors import ClusterDown, Loading, RaftException

GRACE_SECONDS: Final = 0.8  # after the start all commands wait: most nodes have caught up by then
# How long a command waits before it is refused, while the node catches up or looks for a leader.
CATCH_UP_WAIT_SECONDS: Final = 0.9
LEADER_WAIT_SECONDS: Final = 1.6


class StartupAccess:
    """Decides what clients may run while the users may be out of date. Loop thread only.

    Between `close` and `open`, this object is `gate.startup`, and the gate asks `allows` and
    `refusal` about clients' commands. It starts closed. `users.are_current` is set while it is
    open. `users.pin(rules)` makes logins go by those rules instead of the data, until `pin(None)`.
    """

    def __init__(
        self,
        context: ReplicaContext,
        standing: Standing,
        availability: Availability,
        applier: Applier,
        readiness: Readiness,
    ) -> None:
        host = context.host
        self._loop, self._disk, self._link = context.loop, context.system.disk, context.link
        self._roles, self._availability = standing.roles, availability
        self._applier, self._stall, self._readiness = applier, standing.stall, readiness
        self._gate = host.command_gate
        self._users = users_of(host.store)
        self._path = NodeFile.USERS.path(context.settings.folder, host.nid)
        self._grace_until = float("inf")
        self._cluster = 0
        self.has_copy = False  # True once we know the users from the file, or have caught up
        self._is_outdated = False  # the users have changed since the copy was saved
        self.close()

    def begin(self) -> None:
        """Start the grace period, once our own snapshot is loaded. Nothing runs until it ends."""
        self._grace_until = self._loop.time() + GRACE_SECONDS
        self.use_copy()

    def use_copy(self) -> None:
        """Go by the saved copy of the users, if it belongs to this cluster."""
        cluster = self._link.cluster
        # After catching up, the data have the newest users, and a pin would hide later changes.
        if self._availability.is_current:
            return

        match read_small(self._path, self._disk):
            case [saved, dict(rules)] if saved == cluster:
                self.has_copy = True
                self._users.pin(rules)  # logins go by these, whatever the replay passes through
            case [saved, None] if saved == cluster:
                self._is_outdated = True

    def allows(self, words: Words, is_local_read: bool = False) -> bool:
        """Whether a command may run under the users as this node last knew them.

        The gate never asks about writes, or about reads that need other nodes. It holds those back
        itself.
        """
        if self._is_outdated or self._loop.time() < self._grace_until:
            return False

        spec = SPECS.get(str(words[0]).lower(), UNDESCRIBED).chosen_by(words)

        # There is a leader, so the node should be current soon, unless it has stalled in front of
        # an entry that its program cannot run.
        if self._roles.current.serving:
            is_stuck = bool(self._stall)  # it may never catch up without an operator
            return self.has_copy and (
                spec.admission.harmless or (is_stuck and spec.admission.leaderless)
            )
        if not self.has_copy:  # it has never caught up, so it knows no users to check against
            return spec.admission.harmless

        # A node that reaches no leader cannot learn more, so it runs what concerns itself alone.
        return is_local_read or spec.admission.harmless or spec.admission.leaderless

    def refusal(self) -> tuple[RaftException, float]:
        """The error for other commands, and how long they wait for the node to catch up."""
        if not (self._roles.current.serving or self._readiness.is_replaying):
            text = "no leader is known or reachable; the command was not executed"
            return ClusterDown(text), LEADER_WAIT_SECONDS
        text = self._readiness.progress()
        return Loading(f"{text}; try again soon, or ask another node"), CATCH_UP_WAIT_SECONDS

    def close(self) -> None:
        """Make the gate consult `allows`, because the node is behind the cluster."""
        self.save()  # first, because it does nothing once `are_current` is cleared
        self._users.are_current.clear()
        self._gate.begin_startup(self)

    def open(self) -> None:
        """The node has caught up: go by the users in the log from now on."""
        self._cluster = self._applier.members.cluster or self._link.cluster
        self.has_copy = self._is_outdated = True  # so that `save` writes the file
        self._gate.end_startup()
        self._users.pin(None)
        self._users.are_current.set()
        self.save()

    def users_changed(self) -> None:
        """Invalidate the copy at once, so that a crash cannot bring a revoked password back.

        `save` renews it within a second, however many changes follow.
        """
        if self._users.are_current.is_set() and not self._is_outdated:
            self._is_outdated = True
            if not write_small(self._path, [self._cluster, None], self._disk):
                with contextlib.suppress(OSError):
                    self._disk.unlink(self._path)  # this works on a full disk

    def save(self) -> None:
        """Renew the copy if it is out of date."""
        if self._users.are_current.is_set() and self._is_outdated:
            self._is_outdated = False
            rules = self._users.rules()
            # The length of the text only estimates that of the file, so leave a wide margin.
            fits = len(ascii(rules)) < SMALL_BYTES_MAX // 2
            content = [self._cluster, rules if fits else None]
            if read_small(self._path, self._disk) != content:
                write_small(self._path, content, self._disk)
