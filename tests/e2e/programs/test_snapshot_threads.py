"""Snapshots in programs whose threads get in the way."""

import os
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import Node, eventually

RUN = """
from pyraft_fast import raft
raise SystemExit(raft.make_default_node().run())
"""
# OpenTelemetry starts its reader's thread again in every forked child.
FAILING_EXPORTS = """
import logging, os, threading
logging.basicConfig(filename=__file__ + ".log")

from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import ConsoleMetricExporter, PeriodicExportingMetricReader
from pyraft_fast._server.snapshots import snapshot

exports = None

class Exporter(ConsoleMetricExporter):
    def export(self, *_, **__):
        if exports is not None:
            exports.release()
            raise ConnectionError("the collector is down")

def wait_for_log_line():
    global exports
    exports = threading.Semaphore(0)
    for _ in range(2):  # the first failure has been logged when the second begins
        exports.acquire()

reader = PeriodicExportingMetricReader(Exporter(), export_interval_millis=10)
provider = MeterProvider([reader])
provider.get_meter("shop").create_counter("orders").add(1)
snapshot.parent_watch = lambda: wait_for_log_line  # before each record, as if the data were large
"""
CLOSING_DESCRIPTORS = """
from pyraft_fast._runtime import fork

def close_all_but(kept):
    os.closerange(3, kept)
    os.closerange(kept + 1, 1000)

fork.release_all_but = close_all_but
"""
GEVENT = "from gevent import monkey; monkey.patch_all()" + RUN


def start(node: Node, path: Path, program: str) -> redis.Redis:
    path.write_text(program)
    node.program = [str(path)]
    node.start()
    eventually(node.answers)
    return node.client()


def test_a_thread_that_logs_in_the_child_loses_no_data(node: Node, tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    with start(node, program, FAILING_EXPORTS + RUN) as client:
        client.set("first", 1)
        assert client.save()
    node.kill()
    intact = {path: path.read_bytes() for path in node.folder.glob("*.dat*")}
    assert len(intact) == 1

    # If the line does reach the file, verification alone keeps the data.
    with start(node, program, FAILING_EXPORTS + CLOSING_DESCRIPTORS + RUN) as client:
        for _ in range(3):
            client.incr("later")
            with pytest.raises(redis.ResponseError, match="is damaged"):
                client.save()
        assert client.info("persistence")["rdb_last_bgsave_status"] == "err"
    node.kill()
    assert {path: path.read_bytes() for path in node.folder.glob("*.dat*")} == intact
    with start(node, program, RUN) as client:
        assert client.mget("first", "later") == ["1", "3"]


def test_verification_under_gevent_leaves_no_descriptors(node: Node, tmp_path: Path) -> None:
    pytest.importorskip("gevent")
    with start(node, tmp_path / "program.py", GEVENT) as client:
        client.set("key", 1)
        client.save()
        before = len(os.listdir(f"/proc/{node.pid}/fd"))
        for _ in range(10):
            assert client.save()
        eventually(lambda: len(os.listdir(f"/proc/{node.pid}/fd")) <= before)
