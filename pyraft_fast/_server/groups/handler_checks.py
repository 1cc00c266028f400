"""Keeps slots from moving to a group that could not run the program's handlers on them."""

from pyraft_fast._commands.handlers.key_layouts import is_data_handler, layout_of
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._server.groups.links import Links
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._store.agreement import HandlerVersion, key_of
from pyraft_fast.errors import TryAgain

# Each write has its version in force. Nodes do not agree on reads, which have None.
UsableHandlers = dict[str, HandlerVersion | None]


def own_handlers(local_node: LocalNode) -> dict[str, CommandSpec]:
    """The reads and writes of this node's program."""
    return {
        key_of(worker_offset, spec.name): spec
        for worker_offset, worker in list(local_node.host.worker_map.items())
        for spec in worker.table.own_specs()
        if is_data_handler(spec)
    }


def usable_handlers(local_node: LocalNode) -> UsableHandlers:
    """The handlers that this node's group can run now."""
    usable: UsableHandlers = {}
    for name, spec in own_handlers(local_node).items():
        if layout_of(spec) and not spec.write:
            usable[name] = None
    for name, meaning in local_node.router.store.agreement.commands.items():
        if isinstance(meaning, HandlerVersion) and meaning.layout:
            usable[name] = meaning
    return usable


async def check_target(local_node: LocalNode, links: Links, target: int) -> None:
    """Raise RaftException unless another group has all our handlers. It may be starting."""
    ours = usable_handlers(local_node)
    names = {
        name for name, spec in own_handlers(local_node).items() if layout_of(spec)
    } | ours.keys()
    if not names:
        return
    theirs = await links.call(target, "handlers", kind=UsableHandlers)
    for name in sorted(names):
        if name not in theirs or not _fits(ours.get(name), theirs[name]):
            raise TryAgain(
                f"group {target} lacks handler {name!r}, or has another version of it: run the "
                "same program on all nodes"
            )


def _fits(ours: HandlerVersion | None, theirs: HandlerVersion | None) -> bool:
    if ours is None:
        return True
    return theirs is not None and ours.is_same(theirs) and ours.layout == theirs.layout
