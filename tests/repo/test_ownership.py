"""State has one owner: no object assigns another's attributes, unless that is a plain record.

A flag that one object sets and another reads has its rules in neither class. Pass the value to the
constructor, derive it, or give the owner a method that is named for the event.

The check goes by the attribute's name, since it knows no types. The classes of one module do one
job, and may assign each other's attributes.
"""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tests.support.sources import PACKAGE, PYTHON, nodes_of, tree_of

CHECKED = [
    path
    for path in PYTHON
    if path.relative_to(PACKAGE).parts[0] in ("_server", "_consensus", "_node", "node.py")
]

# The classes whose fields others may assign, by module.
RECORDS = {
    # Counters, and facts for CLIENT LIST
    "_server.clients.front": "Stats",
    "_server.clients.client_state": "ClientInfo",
    "_server.dispatch.command_stats": "CommandStats",
    "_server.zookeeper.monitoring": "Traffic",
    # The items of a queue, which fills them in
    "_server.clients.program.calls": "Call",
    "_server.dispatch.rounds": "ReadGroup",
    "_server.writes.batches": "OpenBatch SentBatch",
    # What groups replicate and report
    "_server.groups.state": "State Move Import Directory Listing",
    "_server.groups.topology": "Report",
    # What a node knows of its run, and of the processes that share it
    "_node.lifecycle": "_Run",
    "_server.shared_node.succession": "ConnectedProcess",
}

# Single attributes, with the last name before their dot.
ATTRIBUTES = {
    # These are assigned for every command, entry or turn, where a call would cost instructions.
    "caller.deadline", "program.deadline", "caller.heard_at", "changes.deferred", "raft.steady_ms",
    "tracker.is_applying", "flow.sent_bytes", "flow.unsent_bytes",
    "command.noop_score", "command.noop_rest", "command.digested",
    # Parts of a request, a reply or a job that is not handed over yet
    "answer.resolver_thread_id", "future.resolver_thread_id", "call.read_mode", "read.read_mode",
    "job.first_index", "job.is_quiet", "job.may_wait", "proposal.code", "proposal.time_ms",
    "proposal.traces", "waiter.cmd",
    # The store's place in the log, which is replicated data, and set by whatever feeds the store
    "store.version", "store.level", "store.now_ms", "store.shift_ms", "databases.seed", "left.seed",
    # Settings that are completed before the start
    "settings.cluster_secret", "settings.folder", "settings.leader_tasks", "settings.load",
    "settings.machines", "settings.redis_refusal", "settings.services",
    # Counters, caches and the options of native objects
    "changes.evicted", "databases.expired_keys", "message.encoded", "user.plans", "uses.now",
    "receiver.frame_bytes_max", "receiver.is_open",
    # Python's and pyraft's interfaces
    "sys.excepthook", "timer.daemon", "worker.worker_offset",
}  # fmt: skip


def assignments(tree: ast.AST) -> Iterator[ast.Attribute]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            yield node


def holder_of(target: ast.Attribute) -> str:
    """Return "gate" for `self._gate.closed`."""
    return ast.unparse(target.value).rpartition(".")[2].lstrip("_")


def fields_of(definition: ast.ClassDef) -> set[str]:
    if any(ast.unparse(base).startswith("Protocol") for base in definition.bases):
        return set()  # it describes an object of another module
    declared = [line.target for line in definition.body if isinstance(line, ast.AnnAssign)]
    assigned = [target.attr for target in assignments(definition) if holder_of(target) == "self"]
    return {*map(ast.unparse, declared), *assigned}


@cache
def classes_of(path: Path) -> dict[str, set[str]]:
    found = [node for node in tree_of(path).body if isinstance(node, ast.ClassDef)]
    return {definition.name: fields_of(definition) for definition in found}


def record_fields() -> dict[str, set[str]]:
    return {
        name: classes_of(PACKAGE / f"{module.replace('.', '/')}.py")[name]
        for module, names in RECORDS.items()
        for name in names.split()
    }


@cache
def outside_assignments() -> list[tuple[str, str, str]]:
    """The place, holder and attribute of each assignment to another module's object."""
    return [
        (f"{path.relative_to(PACKAGE)}:{node.lineno}", holder_of(node), node.attr)
        for path, node in nodes_of(CHECKED)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if holder_of(node) not in ("self", "args")  # the latter are argparse's namespaces
        if not any(node.attr in fields for fields in classes_of(path).values())
    ]


def test_no_object_assigns_the_attributes_of_another() -> None:
    allowed = set().union(*record_fields().values())
    wrong = [
        f"{place}: {holder}.{name}"
        for place, holder, name in outside_assignments()
        if name not in allowed and f"{holder}.{name}" not in ATTRIBUTES
    ]
    assert not wrong


def test_every_exception_is_still_needed() -> None:
    found = outside_assignments()
    names = {name for _, _, name in found}
    assert not [record for record, fields in record_fields().items() if not fields & names]
    assert not ATTRIBUTES - {f"{holder}.{name}" for _, holder, name in found}
