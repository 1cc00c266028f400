"""Connects a node to the code for several groups (`_server.groups`).

`groups` knows a node only as a `LocalNode`, which is implemented here. Its `router` has the group's
replicated state, such as the slots that it owns, and its `Agent` talks to the other groups.

A plain cluster has no agent. But a log entry can turn it into group 0 at any time, or back, and
slots can move. `GroupNode` follows those changes, and deals with the clients that they affect.

Group 0 (FIRST) keeps the list of groups and the users. Every other group *joins* the cluster and
gets them from there. A *move* copies slots to another group. In its phase FROZEN, the source still
owns them but runs no commands on them.

Those flags only found a group. A member's role is that of the log which it holds: a node that joins
group 1 with nothing but `-e` gives up its machines when it applies the group's first entry.
"""

from typing import Any, Protocol, cast

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.table import unknown_command
from pyraft_fast._native._routing import slot_of
from pyraft_fast._server.clients.connections.connection import connections_of
from pyraft_fast._server.clients.features import subscriptions
from pyraft_fast._server.clients.features.waiters import Waits
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.groups.interface import (
    ARRIVING,
    FIRST,
    FROZEN,
    NONE,
    Agent,
    GroupCommands,
    LocalNode,
    NodeParts,
    TopologyView,
    group_logs,
)
from pyraft_fast._server.replica.replica import Replica
from pyraft_fast._store.agreement import MACHINES, GroupLevels
from pyraft_fast._store.kinds import TASK_LOCK
from pyraft_fast._store.words import Words
from pyraft_fast.errors import ConfigError, RaftException
from pyraft_fast.future import Future


class GroupOwner(Protocol):
    """The parts of `NodeService` that are used here."""

    @property
    def status(self) -> dict[str, Any]: ...
    def propose(self, words: Words) -> Future: ...
    def retire_machines(self) -> None: ...


class GroupNode(LocalNode):
    """This node's group, as the code for several groups sees it. Loop thread only."""

    def __init__(self, replica: Replica, front: Front, waits: Waits, owner: GroupOwner) -> None:
        context = replica.context
        host = cast(NodeParts, context.host)
        super().__init__(host, context.settings, context.loop, front.dispatch_table.router)
        self.agent: Agent | None = None
        self._link, self._state = replica.link, replica.state
        self._limit, self._rise = replica.memory.limit, replica.agreement.rise
        self._roles, self._availability = replica.cluster.roles, replica.cluster.availability
        self._readiness, self._owner = replica.readiness, owner
        self._front, self._gate, self._waits = front, front.gate, waits
        # Whether `_changed` has seen this group join, and has seen it be a group at all. They make
        # sure that we check the early clients once, and announce the change once.
        self._has_joined = self._is_grouped = False
        self._owned = self._served = NONE  # sets of slots, as of the last `_changed`
        self.router.report_changes_to(self._changed)

        if self.settings.group_number is not None:
            self._begin()
        elif left_out := sorted(path.parent.name for path in group_logs(self.settings.folder)):
            self.host.log_warn(
                f"{', '.join(dict.fromkeys(left_out))} in {self.settings.folder} will not run, "
                "because --groups is missing; add it, or delete the folders of removed groups"
            )

    def _begin(self) -> None:
        """Create the agent, and turn on slot checks and forwarding. Raises ConfigError."""
        agent = self.agent = Agent(self)
        self.router.agent_started(GroupCommands(agent).table(), agent.siblings)
        self._front.limits.set_grouped(True, self.settings)
        # Published messages must reach the other groups. So must an element that was popped for a
        # client that has left, if its slot has moved before we can put it back.
        self.host.store.channels.forward_with(agent.forwarder.publish)
        self._waits.forward_with(agent.forwarder.put_back)

    def _end(self, agent: Agent) -> None:
        """Undo `_begin` after CLUSTER UNGROUP, unless this node's own flags ask for a group."""
        self._is_grouped, self._owned, self._served = False, NONE, NONE
        if self._availability.is_current:
            self.host.log_warn("this cluster has no groups any more, and serves plain clients")
        if self.settings.group_number is not None:
            # The router has just taken itself off the gate. With it back, and no state, the node is
            # again one that waits for its group (`router.is_joining`).
            self._gate.begin_routing(self.router)
            return
        agent.stop()
        self._front.limits.set_grouped(False, self.settings)
        self.agent = None
        self.router.agent_stopped()
        self.host.store.channels.forward_with(None)
        self._waits.forward_with(None)

    def stranded_machines(self) -> list[str]:
        """The machines that have data in this group, although only group 0 runs machines.

        Up to release 0.10, a member that was started without `--group` ran a second set of them.
        """
        state, databases = self.router.state, self.host.store.databases
        if state is None or state.number == FIRST:
            return []
        return [
            machine
            for machine in sorted(databases.enter(MACHINES).data.keys() - {TASK_LOCK})
            if any(databases.enter(name).data for name in databases.store_names_of(machine))
        ]

    def missing_groups(self) -> list[int]:
        """The groups that have slots reserved for them, but have not joined.

        Only those that this node's `--groups` asks for count, so a lower number gives up on them.
        """
        if (state := self.router.state) is None:
            return []
        absent = state.shares.keys() - state.directory.groups.keys()
        return sorted(number for number in absent if number < self.settings.group_count)

    def _announce(self) -> None:
        has_keys = any(store.data for store in self.host.store.databases.selectable())
        log = self.host.log_warn if has_keys else self.host.log_info
        log(
            "this cluster has become group 0, because a node was started with --groups or --group. "
            "Applications need cluster clients, and get CROSSSLOT for keys in several slots; "
            "CLUSTER UNGROUP is the way back"
        )

    def _changed(self) -> None:
        """Tell this node's clients what a change of the group's state means for them."""
        state, front = self.router.state, self._front
        if state is None:  # this is a plain cluster
            if self.agent is not None:
                self._end(self.agent)
            return

        # Stay silent while catching up, or each replay of the log would announce the change again.
        if not self._is_grouped and state.number == FIRST and self._availability.is_current:
            self._announce()
        if not self._is_grouped and state.number != FIRST and not self.settings.group_number:
            self._owner.retire_machines()
        self._is_grouped = True
        if self.agent is None:  # this node's flags have said nothing of groups
            try:
                self._begin()
            except ConfigError as error:
                self._state.fail(str(error), 1)
            for client in list(connections_of(front).values()):
                # Disconnect clients that are waiting or inside MULTI.
                # Their commands were accepted without a check of their slots.
                if client.waiting or client.caller.is_queueing:
                    client.drop_replies(RaftException("the cluster is being divided into groups"))
        if self.agent is None:  # `_begin` has failed, and the node is stopping
            return

        self.agent.wake()
        # `cluster` is empty until the group has joined. Group 0 has had the users all along.
        if state.number and state.cluster and not self._has_joined:
            self._has_joined = True
            self._check_early_clients()

        # Another group will take the writes to slots that are frozen for a move or have left. We
        # will not see those writes, so clients must drop what they have cached.
        move = None if state.export is None else state.export.move
        served = state.owned - move.slots if move and move.phase == FROZEN else state.owned
        if self._served - served:
            self.host.store.changes.tracking.forget()
        if self._owned - state.owned:
            self.loop.call_soon(self._send_away)
        self._owned, self._served = state.owned, served
        front.resume()  # commands may have waited for a frozen slot

    def _check_early_clients(self) -> None:
        """Clients that came before the group had the cluster's users must authenticate."""
        for client in connections_of(self._front).values():
            # Skip `provisional` logins, which were made before this node had caught up.
            # `Permissions.review` checks those once it has.
            if client.caller.provisional is None:
                client.caller.log_out()
        users_of(self.host.store).refresh()  # lets them in again if the cluster is open

    def _send_away(self) -> None:
        """Redirect the clients that wait or listen in slots which have left."""
        router, waits = self.router, self._waits
        for waiter in list(waits.waiters):
            slot = router.slot_of_call(waiter.command, waiter.cmd)
            # The statuses from ARRIVING on mean that another group has the slot. A command without
            # keys has a negative slot.
            if slot >= 0 and router.table[slot] >= ARRIVING:
                waits.dismiss(waiter, router.topology.redirect(slot))
        subscriptions.end_sharded(self.host, lambda name: router.table[slot_of(name)] >= ARRIVING)

    def share(self, words: Words) -> Future:
        """Change users or settings: in all groups, if there are several."""
        return self.agent.change(words) if self.agent else self._owner.propose(words)

    def figures(self) -> dict[str, object]:
        if self.agent is None or self.router.is_joining:
            return {}
        return TopologyView(self.agent).figures()

    @property
    def is_idle(self) -> bool:
        """Whether nothing is on its way to other groups that a stop would lose."""
        return self.agent is None or self.agent.forwarder.is_idle

    def stop(self) -> None:
        super().stop()
        if self.agent is not None:
            self.agent.links.close()

    # LocalNode

    @property
    def is_current(self) -> bool:
        return (
            self._availability.is_current
            and self._roles.current.serving
            and self._gate.unavailable() is None
        )

    @property
    def leader(self) -> str:
        return self._roles.current.leader_nid

    def used_bytes(self) -> int:
        return int(self._limit.info()["used_memory"])

    def members(self) -> list[dict[str, Any]]:
        peers = {peer.get("nid"): peer for peer in self._owner.status.get("peers", [])}
        members = self._front.members().members
        return [{**peers.get(member.nid, {}), **member._asdict()} for member in members]

    def levels(self) -> GroupLevels:
        return self._rise.levels()

    def why_not_ready(self) -> str:
        return self._readiness.why_not()

    def propose(self, words: Words) -> Future:
        return self._owner.propose(words)

    def write(self, words: Words, target: int) -> Future:
        """Propose a write on behalf of a command that the gate has admitted before."""
        command = self._front.dispatch_table.find_at(target, words[0])
        if command is None or not command.write:
            raise unknown_command(words)
        call = Call(words, target, Future(words))
        self._front.calls.resume(call, command)
        return call.future

    def catch_up(self) -> Future:
        return self._front.reader.catch_up()

    def transfer(self, nid: str) -> Future:
        done = Future(("transfer",))
        self._link.ask(done, ConsensusRequest("transfer", [nid]))
        return done

    def resume_clients(self) -> None:
        self._front.resume()
