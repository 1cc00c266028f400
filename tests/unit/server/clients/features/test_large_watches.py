"""A watch on very many keys is loaded from a snapshot like any other."""

from pyraft_fast._server.snapshots.loader import LENGTH_PER_SLICE
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.codes import WATCH
from tests.unit.server.fake import running, service


def test_a_snapshot_with_a_large_watch_is_loaded(tmp_path):
    keys = [str(number) for number in range(LENGTH_PER_SLICE)]
    path = str(tmp_path / "raft_1_1_40.dat")
    with running(tmp_path / "node") as node, node.client() as client:
        assert client.ask("WATCH key") == "OK"
        ((watch, _),) = node.store.watches.dump()
        write_snapshot(path, Meta(9, 40, 1, 1, b"", {}, 1), [(watch, WATCH, keys, None)])

        def load():
            list(service(node).replica.log.loading_steps(path))
            return node.store.watches.dump()

        assert node.in_loop(load) == [(watch, keys)]
