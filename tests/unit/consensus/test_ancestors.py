"""A cluster that `restore`, `-l` or `recover` has made knows the clusters that it came from."""

import random
from pathlib import Path

from pyraft_fast._base.limits import ANCESTORS_MAX, INCARNATION_MAX, TOMBSTONES_MAX
from pyraft_fast._base.serialization import unpackb
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log import recovery, rescue
from pyraft_fast._consensus.node import make_raft
from pyraft_fast._ipc.system import OS
from pyraft_fast._raft.membership import Membership
from pyraft_fast._server.link.members import read_members
from pyraft_fast._server.process.restore import import_snapshot
from pyraft_fast._storage.snapshot import Meta, read_meta, write_snapshot
from tests.unit.consensus.survivor import ME, NID, SEGMENT

FIRST, SECOND, THIRD = 2**64 - 1, 2**63 + 1, 2**32 + 1


def test_ancestors_fit_the_layout_of_earlier_releases() -> None:
    membership = Membership(THIRD, (ME,), (INCARNATION_MAX,), 0, (FIRST, SECOND))
    payload = membership.encode()
    assert unpackb(payload) == [THIRD, [list(ME)], [FIRST, SECOND, INCARNATION_MAX], 0]
    assert Membership.decode(payload) == membership
    assert read_members(payload) == (THIRD, (ME,), (INCARNATION_MAX,), (FIRST, SECOND))


def test_removed_nodes_do_not_displace_the_ancestors() -> None:
    membership = Membership(SECOND, (ME,), ancestors=(FIRST,))
    for incarnation in range(100, 101 + TOMBSTONES_MAX):
        membership = membership.with_added("2", "host:1", incarnation).with_removed("2")
    assert Membership.decode(membership.encode()).ancestors == (FIRST,)


def test_only_the_latest_generations_are_kept() -> None:
    ancestors = tuple(range(THIRD, THIRD + ANCESTORS_MAX))
    assert Membership(FIRST, ancestors=ancestors).lineage == (*ancestors[1:], FIRST)


def test_a_load_and_a_recovery_each_add_a_generation(tmp_path: Path) -> None:
    backup, folder = str(tmp_path / "backup"), str(tmp_path / "node")
    write_snapshot(backup, Meta(FIRST, 9, 2, 1000, Membership(FIRST, (ME,)).encode(), {}, 0), [])
    settings = Settings.from_serving(
        {"nid": NID, "addr": ME.addr, "folder": folder, "segment_bytes": SEGMENT}
    )
    settings.load = import_snapshot(backup, settings)
    recovery.found_cluster(settings, OS, recovery.scan_folder(settings, OS.disk), SECOND, 5, 1)
    rescue.rescue(rescue.examine(folder, NID), THIRD, ME.addr, segment_bytes=SEGMENT)

    state = recovery.open_log(settings, OS.disk, recovery.scan_folder(settings, OS.disk))
    membership = make_raft(settings, state, random.Random(1)).membership
    state.wal.close()
    assert membership.ancestors == (FIRST, SECOND)
    assert read_members(read_meta(state.snapshot.path).membership).ancestors == (FIRST, SECOND)
