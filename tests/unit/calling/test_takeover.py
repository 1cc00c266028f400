"""A worker that has begun to take over the node can still exit."""

import threading

import pytest

from pyraft_fast import Node
from pyraft_fast._server.replica import log as log_subsystem
from pyraft_fast._server.snapshots.loader import load_in_steps
from tests.e2e.cluster import WAIT_SECONDS, free_port
from tests.unit.client.ways import second_worker

pytestmark = pytest.mark.from_source


@pytest.mark.long
def test_a_worker_that_stops_does_not_finish_loading_the_data(tmp_path, monkeypatch):
    is_loading, may_finish = threading.Event(), threading.Event()

    def load_slowly(*arguments):
        is_loading.set()
        while not may_finish.wait(0.001):
            yield
        yield from load_in_steps(*arguments)

    owner = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path)
    owner.is_shared = True
    with owner, second_worker(owner) as worker:
        owner.request("set", "key", "value", strict=True)
        owner.engine.requests.snapshot().get(WAIT_SECONDS)
        monkeypatch.setattr(log_subsystem, "load_in_steps", load_slowly)
        try:
            owner.shutdown()
            assert is_loading.wait(WAIT_SECONDS)
            worker.shutdown()
            assert worker.join(WAIT_SECONDS)
            assert worker.exit_status == 0
        finally:
            may_finish.set()
    with owner:
        assert owner.request("get", "key") == "value"
