"""The commands that work differently, or only, in a cluster of several groups."""

from collections.abc import Callable
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._commands.admin.cluster import replicas_in
from pyraft_fast._commands.lua.interface import do_function
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._routing import keys_in, slot_of
from pyraft_fast._server.groups.agent import Agent
from pyraft_fast._server.groups.codec import encode
from pyraft_fast._server.groups.entries import END, check_end
from pyraft_fast._server.groups.requests import GroupRequest
from pyraft_fast._server.groups.shared import FUNCTION
from pyraft_fast._server.groups.slots import Slots
from pyraft_fast._server.groups.state import ENTRY, FIRST
from pyraft_fast._server.groups.trust import ProofState
from pyraft_fast._server.groups.views import TopologyView
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import (
    Handler,
    Words,
    cited,
    integer,
    option,
    raw,
    subcommand_error,
    syntax_error,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

OK: Final = Status("OK")
LINK: Final = "raft.link"
VIEWS: Final[dict[str, Callable[[TopologyView], Any]]] = {
    "INFO": TopologyView.info, "MYID": TopologyView.myid, "NODES": TopologyView.nodes,
    "SHARDS": TopologyView.shards,
    "SLOTS": TopologyView.slots,
}  # fmt: skip


class LinkCaller(Protocol):
    """The sender of RAFT.LINK: a `ClientIdentity` of `_server.clients`."""

    proof: ProofState | None  # that it is a node of another group
    is_authenticated: bool
    is_restricted: bool

    def begin_proof(self, nonce: bytes) -> ProofState: ...


def _slot(word: object) -> int:
    slot = integer(word, "Invalid or out of range slot")
    if not 0 <= slot < SLOTS:
        raise CommandError("Invalid or out of range slot")
    return slot


class GroupCommands:
    """The handlers of one node."""

    def __init__(self, agent: Agent) -> None:
        self._agent, self._local_node, self._router = (
            agent,
            agent.local_node,
            agent.local_node.router,
        )
        self._subcommands: dict[str, Callable[[Words], object]] = {  # of CLUSTER, besides VIEWS
            "KEYSLOT": lambda words: slot_of(words[2]),
            "COUNTKEYSINSLOT": lambda words: len(self._keys(words[2])),
            "GETKEYSINSLOT": self._get_keys,
            "MIGRATESLOTS": self._migrate,
            "GETSLOTMIGRATIONS": lambda _: self._read(lambda: TopologyView(agent).migrations()),
            "CANCELSLOTMIGRATIONS": lambda _: self._confirm(self._local_node.log, "cancel"),
            "REPLICAS": self._replicas,
            "SLAVES": self._replicas,
            "FORGET": self._forget,
            "UNGROUP": self._ungroup,
            "HELP": self._help,
        }

    def table(self) -> dict[str, Handler]:
        """The handlers by name."""
        return {
            "asking": lambda node, words: OK,
            "cluster": self._cluster,
            "raft.groups": lambda node, words: TopologyView(self._agent).groups(),
            FUNCTION: self._function,
            LINK: self._link,
        }

    def _link(self, caller: LinkCaller, words: Words) -> object:
        agent, step = self._agent, (option(words[1]), len(words))
        if step == ("HELLO", 3):
            return agent.trust.challenge(caller.begin_proof(raw(words[2])))
        if step == ("PROVE", 3):
            return agent.trust.verify(caller.proof, words[2])
        agent.trust.check(caller.proof, caller.is_authenticated and not caller.is_restricted)
        if step != ("CALL", 6):
            raise syntax_error()
        request = GroupRequest(self._local_node, agent.links, agent.gossip, words[2])
        return self._local_node.spawn(request.answer(words[3], words[4], raw(words[5])))

    def _function(self, node: Context, words: Words) -> object:
        if option(words[1]) in ("DELETE", "FLUSH", "LOAD", "RESTORE"):
            return self._agent.change([FUNCTION, *words[1:]])
        return self._read(lambda: do_function(node, words))

    def _read(self, function: Callable[[], object]) -> object:
        async def read() -> object:
            return function()

        return self._local_node.answer(read)

    def _confirm(self, act: Callable[..., Any], *arguments: Any) -> object:
        async def confirm() -> Status:
            await act(*arguments)
            return OK

        return self._local_node.answer(confirm)

    def _cluster(self, node: Context, words: Words) -> object:
        SPECS["cluster"].subcommand_in(words)  # checks the name and the number of words
        name = option(words[1])
        if name in VIEWS:
            return VIEWS[name](TopologyView(self._agent))
        if name not in self._subcommands:  # a spec also answers to the Kelvin sign for a K
            raise subcommand_error("cluster", words[1])
        return self._subcommands[name](words)

    def _help(self, words: Words) -> list[Status]:
        return [Status(f"CLUSTER {name}") for name in (*VIEWS, *self._subcommands)]

    def _replicas(self, words: Words) -> list[str]:
        return replicas_in(TopologyView(self._agent).nodes(), str(words[2]))

    def _keys(self, word: object) -> list[object]:
        slot, store = _slot(word), self._router.store
        slots = Slots.of([(slot, slot)]) & self._router.joined.owned
        return list(filter(store.has, keys_in(dict.keys(store.data), slots.flags))) if slots else []

    def _get_keys(self, words: Words) -> list[object]:
        count = integer(words[3])
        if count < 0:
            raise CommandError("Invalid slot or number of keys")
        keys, scope = self._keys(words[2]), self._router.gate.scope
        return (keys if scope is None else list(filter(scope.may_read, keys)))[:count]

    def _group_of(self, node_id: object) -> int:
        group = self._router.topology.group_of(str(node_id))
        if group is None:
            raise CommandError(f"Unknown node {cited(node_id):.128}")
        return group

    def _migrate(self, words: Words) -> object:
        """MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE id [SLOTSRANGE ...]"""
        if len(words) > 2 * SLOTS:
            raise CommandError("too many slot ranges")
        wanted: list[tuple[int, Slots]] = []
        at = 2
        while at < len(words) or not wanted:
            ends = (end for end in range(at + 3, len(words) - 1, 2) if option(words[end]) == "NODE")
            end = next(ends, None)
            # valkey-cli 9.1 sends a zero byte after this word.
            if end is None or option(words[at]).rstrip("\0") != "SLOTSRANGE":
                raise syntax_error()
            numbers = [_slot(word) for word in words[at + 1 : end]]
            try:
                slots = Slots.of(zip(numbers[::2], numbers[1::2], strict=True))
            except ValueError as error:
                raise CommandError(str(error)) from None
            wanted.append((self._group_of(words[end + 1]), slots))
            at = end + 2
        return self._confirm(self._local_node.log, "plan", wanted)

    def _ungroup(self, words: Words) -> object:
        check_end(self._router.joined)
        if self._local_node.settings.group_number is not None:
            raise CommandError("first restart every node without --groups and --group")
        return self._confirm(self._local_node.propose, [ENTRY, END, encode([])])

    def _forget(self, words: Words) -> object:
        return self._confirm(self._agent.links.call, FIRST, "forget", self._group_of(words[2]))
