"""A node's background work for its group: joining, polling, moving slots and spreading leaders."""

import secrets
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from pyraft_fast._base.serialization import packb
from pyraft_fast._commands.acl import users
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin.shared_settings import SHARE
from pyraft_fast._commands.handlers.key_layouts import layout_of
from pyraft_fast._server.groups import mover
from pyraft_fast._server.groups.entries import BEGIN
from pyraft_fast._server.groups.forwarder import Forwarder
from pyraft_fast._server.groups.gossip import Gossip, listing_of, member_id
from pyraft_fast._server.groups.handler_checks import (
    check_target,
    own_handlers,
)
from pyraft_fast._server.groups.keys import no_keys
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.siblings import Siblings, is_launched
from pyraft_fast._server.groups.state import FIRST, State
from pyraft_fast._server.groups.topology import ListingUpdate, voters_needed
from pyraft_fast._server.groups.trust import ADVICE, Trust
from pyraft_fast._store.rules import SCRIPT_BUDGETS
from pyraft_fast._store.script_limits import BASE_STEPS, base_steps
from pyraft_fast._store.words import Words
from pyraft_fast.errors import (
    SURELY_NOT,
    CommandError,
    ConfigError,
    RaftException,
    TryAgain,
    Uncertain,
)
from pyraft_fast.future import Future

TICK_SECONDS: Final = 0.1
REST_SECONDS: Final = 1.0  # between ticks while no slots are moving
IMPORT_SILENCE_SECONDS: Final = 30.0  # before a target gives up on its source
SETTLED_SECONDS: Final = 2.0  # that a member is up before it is handed the leadership
AGAIN_SECONDS: Final = 10.0  # before a warning or a handover is repeated


class Agent:
    """Looks at the state regularly, and starts the jobs that are due."""

    def __init__(self, local_node: LocalNode) -> None:
        self.local_node = local_node
        self.trust = Trust(local_node.settings, local_node.host.log_warn)
        self.links = Links(local_node, self.trust)
        self.gossip = Gossip(local_node, self.links)
        self.forwarder = Forwarder(local_node, self.links)
        self._router = local_node.router
        number = local_node.settings.group_number
        self.siblings: Siblings | None = None
        if number is not None and is_launched():
            self.siblings = Siblings(local_node, self.links, number)
        self._jobs: dict[str, Future] = {}
        self._progress: tuple[Any, float] = None, 0.0  # of the import, and when it was made
        self._hand_over_at: float | None = None
        self._voters: list[str] = []
        self._warn_at = local_node.loop.time() + AGAIN_SECONDS
        self._timer = local_node.loop.call_soon(self._tick)
        self._is_resting = False

    def wake(self) -> None:
        """The state has changed, so there may be work."""
        if self._is_resting:
            self._timer.cancel()
            self._timer, self._is_resting = self.local_node.loop.call_soon(self._tick), False

    def stop(self) -> None:
        """The cluster has no groups any more."""
        self._timer.cancel()
        self.links.close()

    def change(self, words: Words) -> Future:
        """Change users, functions or settings in all groups."""
        if words[0] in (users.SET, users.DELETE) and not self.local_node.settings.has_secret:
            raise CommandError(f"users could lock the groups out of each other; first {ADVICE}")
        return self.local_node.answer(partial(self._change, words))

    async def _change(self, words: Words) -> object:
        if words[0] == SHARE and BASE_STEPS in words[1]:
            for group in list(self._router.joined.directory.groups):
                if await self.links.call(group, "level", kind=int) < SCRIPT_BUDGETS:
                    raise CommandError(
                        f"{BASE_STEPS} needs level {SCRIPT_BUDGETS}; finish the upgrade of group "
                        f"{group} first"
                    )
        return await self.links.call(FIRST, "change", packb(words))

    def _tick(self) -> None:
        local_node, state, siblings = self.local_node, self._router.state, self.siblings
        if local_node.is_stopped:
            return

        is_busy = not (state and state.cluster) or state.unfinished or state.stale or state.shares
        self._is_resting = not is_busy
        self._timer = local_node.loop.call_later(
            TICK_SECONDS if is_busy else REST_SECONDS, self._tick
        )

        if state is not None and local_node.settings.group_number not in (None, state.number):
            local_node.host.fail(f"this node belongs to group {state.number}; correct --group", 2)
        elif state is None or not state.cluster:
            if local_node.is_current:
                self._start("join", self._join)
        else:
            for group in state.directory.groups.keys() - {state.number}:
                self._start(f"poll {group}", partial(self.gossip.follow, group))
                if siblings is not None and group in siblings.addresses:
                    self._start(f"sibling {group}", partial(siblings.follow, group))
            self._spread_leaders(state, self.gossip.report().down)

            if local_node.is_leading:
                self._keep_directory(state)
                self._move_slots(state)

    def _start(self, name: str, job: Callable[[], Coroutine[Any, Any, Any] | Future]) -> None:
        """Start a job unless it is running. If it fails, a later tick finds it due again."""

        async def run() -> None:
            await job()

        if name not in self._jobs or self._jobs[name].done():
            self._jobs[name] = self.local_node.spawn(run())

    async def _join(self) -> None:
        local_node, router, settings = self.local_node, self._router, self.local_node.settings
        try:
            if router.state is None:
                self._check_fit()
                listing = listing_of(local_node, secrets.token_hex(16))
                await local_node.log(BEGIN, settings.group_number, settings.group_count, listing)
            state = router.state
            if state is not None and not state.cluster and local_node.is_leading:
                arguments = (
                    state.number,
                    listing_of(local_node, state.token),
                    bool(settings.password),
                )
                await local_node.log("adopt", await self.links.call(FIRST, "join", *arguments))
                local_node.host.log_info(f"group {state.number} has joined the cluster")
        except (*SURELY_NOT, Uncertain) as error:
            router.join_failed(str(error))
            self._warn_rarely(f"this group has not joined the cluster yet: {error}")
        except RaftException as error:
            local_node.host.fail(f"this group cannot join the cluster: {error}", 2)

    def _warn_rarely(self, text: str) -> None:
        if self.local_node.loop.time() >= self._warn_at:
            self._warn_at = self.local_node.loop.time() + AGAIN_SECONDS
            self.local_node.host.log_warn(text)

    def _check_fit(self) -> None:
        """Raise ConfigError before a cluster that could not work as a group becomes one."""
        if users_of(self._router.store).rules() and not self.local_node.settings.has_secret:
            raise ConfigError(f"this cluster has users; {ADVICE}")
        for spec in own_handlers(self.local_node).values():
            if not layout_of(spec):
                raise ConfigError(str(no_keys(spec.name)))

    async def _update_listing(self, number: int, update: ListingUpdate) -> None:
        try:
            await self.links.call(FIRST, "update", number, update)
        except CommandError as error:
            self._warn_rarely(f"group 0 does not list this group's members: {error}")

    def _keep_directory(self, state: State) -> None:
        async def pull(group: int) -> None:
            await self.local_node.log("adopt", await self.links.call(group, "shared"))

        listing = listing_of(self.local_node, state.token)
        listed = state.directory.groups.get(state.number)
        if listed is not None and listed.members != listing.members:
            raft_cluster = self.local_node.host.engine.status.members.cluster
            update = ListingUpdate(listing.token, listing.members, raft_cluster=raft_cluster)
            self._start("update", partial(self._update_listing, state.number, update))

        for group, report in self._router.topology.reports.items():
            if report.is_serving and report.version > state.directory.version:
                self._start("pull", partial(pull, group))
            if report.is_serving and group == FIRST and self._lacks_steps(report.script_steps):
                self._start("pull", partial(pull, group))
            if report.is_serving and group in state.shares:
                self._start(f"deal {group}", partial(self._deal, group))

    def _lacks_steps(self, steps: int) -> bool:
        return steps not in (0, base_steps(self._router.store.databases))

    async def _deal(self, group: int) -> None:
        """A share is dealt only once, so it waits until its move is safe and can succeed."""
        try:
            self._check_voters(group)
            await check_target(self.local_node, self.links, group)
        except RaftException as error:
            self._warn_rarely(f"group {group} has not got its slots yet: {error}")
        else:
            await self.local_node.log("deal", group)

    def _check_voters(self, group: int) -> None:
        """Raise TryAgain unless another group survives as many failures as this one.

        In a rolling restart that adds `--groups`, the first host founds the new groups alone. If
        they got their slots then, that host would have the only copy of most keys.
        """
        report = self._router.topology.reports.get(group)
        if report is None or not report.voters:
            raise TryAgain("it has not reported its voters yet")
        needed = voters_needed(len(self.local_node.voters()))
        if len(report.voters) < needed:
            raise TryAgain(
                f"it has {len(report.voters)} of the {needed} voters that it needs to be as safe "
                "as group 0. Start its other nodes, or move slots with pyraft-fast rebalance"
            )
        if not set(report.voters).isdisjoint(report.down):
            raise TryAgain("one of its voters is not ready; start or remove that node")

    def _move_slots(self, state: State) -> None:
        local_node, now = self.local_node, self.local_node.loop.time()
        if state.outgoing:
            self._start("export", partial(mover.export, local_node, self.links))
        if state.stale:
            self._start("sweep", partial(mover.sweep, local_node))

        # A target imports from one source at a time, so a dead source would block all others.
        # Giving up is safe even if that source is frozen, because our log decides.
        if state.incoming is not None:
            token, number = state.incoming.attempt.token, state.incoming.attempt.number
            progress = token, number, state.incoming.chunks
            if progress != self._progress[0]:
                self._progress = progress, now
            elif now - self._progress[1] > IMPORT_SILENCE_SECONDS:
                arguments = token, number, "the source has gone silent"
                self._start("give up", partial(local_node.log, "settle", *arguments))

    def _spread_leaders(self, state: State, down: list[str]) -> None:
        """Let the n-th voter lead group n.

        This is done once after that voter or this node has started, so RAFT TRANSFER is not undone.
        """
        local_node, now = self.local_node, self.local_node.loop.time()
        voters = sorted(
            member["nid"] for member in local_node.members() if member["role"] == "voter"
        )
        if local_node.settings.group_count == 1 or len(voters) < 2:
            return

        wanted = voters[state.number % len(voters)]
        if local_node.leader == wanted:
            self._hand_over_at = None
        elif member_id(state.token, wanted) in down or voters != self._voters:
            self._hand_over_at = now + SETTLED_SECONDS
        elif now > (self._hand_over_at or now) and not state.unfinished and self._may_lead(wanted):
            self._hand_over_at = now + AGAIN_SECONDS
            local_node.transfer(wanted)
        self._voters = voters

    def _may_lead(self, nid: str) -> bool:
        """Whether this node leads, `nid` is fit, and priorities would not move the lead on."""
        voters = [member for member in self.local_node.members() if member["role"] == "voter"]
        fit = {voter["nid"]: voter.get("priority", 0) for voter in voters if voter.get("fit")}
        highest = max([self.local_node.settings.priority, *fit.values()])
        return self.local_node.is_leading and fit.get(nid) == highest
