"""The examples in docs/testing.md and the WebSocket route of docs/web.md do what they say."""

from typing import Any

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from pyraft_fast import Machine, raft, write
from pyraft_fast.testing import Cluster, fuzz
from tests.support.manual import blocks
from tests.support.samples import sample

pytest_plugins = ["pytester"]
assert Cluster and fuzz  # import them once, not in each nested pytest run


(ORDERS, *_) = blocks("machines.md", "python")
FIRST, FAULTS, SESSION, CALLBACK, BILLING, BILL, SEQUENCES = blocks("testing.md", "python")
DIFFERS, SHORTEST = blocks("testing.md", "text")


@pytest.mark.parametrize(
    ("text", "printed"),
    sample(3, [(FIRST, ""), (BILL, DIFFERS), (FAULTS, ""), (SEQUENCES, SHORTEST)]),
    ids=["first", "bill", "faults", "sequences"],
)
def test_an_example_does_what_the_page_says(
    pytester: pytest.Pytester, text: str, printed: str
) -> None:
    pytester.makeconftest("from pyraft_fast.testing.plugin import cluster")
    pytester.makepyfile(orders=ORDERS, billing=BILLING, test_page=text)
    pytester.syspathinsert()
    result = pytester.runpytest_inprocess("-p", "no:cacheprovider")
    result.assert_outcomes(failed=bool(printed), passed=not printed)
    for line in filter(None, printed.splitlines()):
        assert line in result.stdout.str()


def test_the_example_of_a_callback_passes() -> None:
    names: dict[str, Any] = {}
    exec(CALLBACK, names)
    with Cluster() as cluster:
        names["test_on_leader_runs_on_the_new_leader"](cluster)


def test_the_example_of_a_session_passes(cluster) -> None:
    names: dict[str, Any] = {}
    exec(SESSION, names)
    names["test_a_session_expires"](cluster)
    assert cluster.now.hour == 1


class Likes(Machine):
    counts: dict[str, int]

    @write
    def add(self, item: str) -> None:
        self.counts[item] = self.counts.get(item, 0) + 1


def test_a_websocket_gets_each_change_from_now_on() -> None:
    names = {"raft": raft, "FastAPI": FastAPI, "Likes": Likes}
    for code in blocks("web.md", "python"):
        if "app = FastAPI" in code or "@app.websocket" in code:
            exec(code, names)
    with Cluster() as cluster:
        cluster.replace(names["node"])
        with TestClient(names["app"]) as web:
            web.post("/likes/pen")
            with web.websocket_connect("/likes") as browser:
                web.post("/likes/ink")
                assert browser.receive_json() == {"ink": 1}
