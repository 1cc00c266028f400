"""DUMP of a long stream does not block other clients, yet shows a single point in time."""

import pytest
import redis

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import dump
from tests.unit.server.fake import eventually, running


@pytest.mark.parametrize("database", [0, 2])
def test_a_long_dump_holds_up_only_its_own_client(tmp_path, monkeypatch, database):
    monkeypatch.setattr(thresholds, "dumped_stream_entries_max", 10)
    monkeypatch.setattr(dump, "STEP_BYTES", 1)
    with running(tmp_path) as node, redis.Redis("127.0.0.1", node.engine.port, database) as other:
        other.eval("for i = 1, 250 do redis.call('xadd', 's', i, 'f', i) end", 0)
        (at_once,) = other.pipeline().dump("s").execute()
        background_jobs, woken = node.store.background_jobs, []
        wake, background_jobs.wake = background_jobs.wake, lambda: woken.append(True)
        with node.client() as client:
            assert client.ask(f"select {database}") == "OK"
            client.send("dump s", "xlen s")
            eventually(lambda: woken)
            other.xadd("s", {"f": "late"}, id=251)
            assert other.xdel("s", 3, 250) == 2
            assert other.xtrim("s", minid=111, approximate=False) == 109  # into the second block
            node.in_loop(wake)
            expected = b"$%d\r\n%b\r\n" % (len(at_once), at_once)
            assert client.file.read(len(expected)) == expected
            assert client.reply() == 140
