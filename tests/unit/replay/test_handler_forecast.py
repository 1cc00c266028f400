"""`versions --program` fails if a rollout would interrupt a write handler, and only then."""

import time

import pytest

from pyraft_fast import Node
from pyraft_fast._server.process.refusals import handler_refusals
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast._tools.replay.forecast import HandlerRollout, forecast
from tests.unit.machines.bench import Bench, machine

RUNNING = HandlerVersion(1, 7, False, 7, (), 7, 7)
EDITED = RUNNING._replace(named_source=8)
FIRST, SECOND = HandlerVersion(1, 9, True), HandlerVersion(2, 9, True)


def refused(agreed, offer, **report):
    bench = Bench(machine({"t": dict[str, int]})).migrate()
    bench.store.agree(bench.store.agreement._replace(commands={"pay": agreed} if agreed else {}))
    planned = {"pay": {"FEE": 1, "Settings": 2, "added": 3}}
    rollout = HandlerRollout.of({"nodes": dict.fromkeys("123", 10), **report}, planned)
    return forecast(bench.store, bench.versions, {"pay": offer} if offer else {}, rollout)[
        "refused"
    ]


def test_the_definitions_that_differ_are_named():
    [line] = refused(RUNNING, (EDITED,), definitions={"pay": {"FEE": 1, "Settings": 5, "gone": 6}})
    assert "it differs in Settings, added, gone)" in line


def test_no_definition_is_blamed_if_the_node_lists_none():
    [line] = refused(RUNNING, (EDITED,))
    assert "pay has other code, so" in line


def test_a_new_version_needs_the_running_one():
    [line] = refused(RUNNING, (SECOND,))
    assert "earlier={1: ...}" in line


def test_a_rollback_needs_the_nodes_to_have_its_version():
    assert refused(SECOND, (RUNNING,), stated_versions={"pay": [2]})
    assert not refused(SECOND, (RUNNING,), stated_versions={"pay": [1, 2]})


def test_a_single_node_has_no_rollout():
    assert not refused(RUNNING, (EDITED,), nodes={"1": 10})


@pytest.mark.parametrize(
    ("agreed", "offer"),
    [
        (RUNNING, (RUNNING,)),
        (RUNNING, (FIRST,)),
        (RUNNING, (SECOND, FIRST)),
        (RUNNING, ()),
        (None, (EDITED,)),
        (("2",), (EDITED,)),
    ],
    ids=["unchanged", "stated", "earlier", "removed", "new", "half rolled out"],
)
def test_other_rollouts_pass(agreed, offer):
    assert not refused(agreed, offer)


def test_handlers_that_would_stop_the_start_are_refused(tmp_path):
    def stamp(node, words):
        return time.time()

    node = Node("1", "127.0.0.1:5010", folder=tmp_path)
    node.worker.handler["clock"] = [stamp, "r", 0, 0]
    assert handler_refusals({0: node.worker.table}) == []

    node.worker.handler["select"] = [stamp, "we", 0, 0]
    first, *_, last = handler_refusals({0: node.worker.table})
    assert first.startswith("write handler 'select' reads the clock")
    assert last.startswith("clients cannot call the handler 'select'")
