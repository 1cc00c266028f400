"""Every sync goes through `Disk`, and removing any one of them is a bug that a test catches."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from pyraft_fast.errors import RaftException
from tests.sim.edits import Edit, find, made
from tests.support.sources import PACKAGE, PYTHON

from . import test_power_cuts as cuts
from . import test_vanished_files as vanished
from . import test_wal_crash as wal

SYNC = re.compile(r"[\w.]*(disk|DISK)\.(fdatasync|fsync_dir)\(|self\._sync_(file|folder)\(")


def seeds(test: Callable[[int], None], count: int) -> list[Callable[[], None]]:
    return [partial(test, seed) for seed in range(count)]


EVERY_STEP = seeds(wal.test_the_log_survives_a_power_loss_at_every_step, 2)
RECOVERY = [cuts.test_recovery_keeps_the_old_files_and_ends_with_the_new_ones]
# Each function that syncs, and the tests of which one must fail without any one of its syncs.
CAUGHT_BY = {
    "_consensus.log.rescue:rescue": RECOVERY,
    "_consensus.log.rescue:finish": RECOVERY,
    "_consensus.log.wal:Wal.sync": EVERY_STEP,
    "_consensus.log.wal:Wal._rotate": EVERY_STEP,
    "_consensus.log.wal:Wal._sync_file": EVERY_STEP,
    "_consensus.log.wal:Wal._sync_folder": EVERY_STEP,
    "_consensus.log.wal:Wal._write": seeds(
        wal.test_nothing_of_a_failed_write_mixes_with_the_next, 60
    ),
    "_consensus.log.wal:Wal._take_over": [
        *seeds(wal.test_a_segment_whose_name_was_not_durable_is_after_the_next_start, 20),
        *seeds(wal.test_entries_left_in_the_page_cache_by_a_failed_sync_are_written_again, 30),
        *seeds(wal.test_the_log_survives_a_power_loss_during_recovery, 12),
    ],
    "_storage.disk:replacing_file": [cuts.test_the_copy_of_a_snapshot_is_whole_and_stays],
    "_storage.manifest:write_manifest": [cuts.test_a_manifest_names_no_segment_that_can_be_lost],
    "_storage.old_files:OldFiles.delete_all": [cuts.test_old_segments_go_oldest_first],
    "_storage.outcomes:OutcomeFiles.sync": [cuts.test_synced_outcomes_stay],
    "_storage.segment_repair:rewrite": [
        vanished.test_a_log_that_was_written_back_survives_a_power_loss
    ],
    "_storage.snapshot:write_snapshot": [
        cuts.test_a_written_snapshot_is_whole_under_its_name_and_stays
    ],
    "_storage.snapshot:_write_records": [cuts.test_a_large_snapshot_is_synced_as_it_grows],
    "_storage.snapshot:PartialSnapshot.finish": [
        cuts.test_a_received_snapshot_is_whole_under_its_name_and_stays
    ],
    "_storage.spares:Spares._fill": [cuts.test_a_spare_segment_is_synced_as_it_is_filled],
}


def functions_that_sync() -> Iterator[str]:
    for path in PYTHON:
        text = path.read_text()
        module = ".".join(path.relative_to(PACKAGE).with_suffix("").parts)
        for top in ast.parse(text).body if SYNC.search(text) else ():
            is_class = isinstance(top, ast.ClassDef)
            for node in top.body if is_class else [top]:
                if SYNC.search(ast.unparse(node)):
                    yield f"{module}:{top.name + '.' if is_class else ''}{node.name}"


def removals(function: str) -> list[Edit]:
    """For each sync, an edit that calls `slice` with its arguments instead."""
    source = textwrap.dedent(inspect.getsource(find(function)))
    return [
        Edit(function, source[: call.end()], f"{source[: call.start()]}slice(None, ")
        for call in SYNC.finditer(source)
    ]


def test_no_sync_bypasses_the_disk_or_this_test() -> None:
    direct = re.compile(r"\bos\.(fsync|fdatasync|sync)\b|\bsync_(data|file)\b")
    found = {path.name for path in PYTHON if direct.search(path.read_text())}
    assert found == {"_platform.py", "disk.py"}
    assert {*functions_that_sync()} == CAUGHT_BY.keys()


@pytest.mark.parametrize("function", CAUGHT_BY)
def test_no_sync_can_be_removed(function: str) -> None:
    for edit in removals(function):
        with made(edit), pytest.raises((AssertionError, RaftException)):
            for test in CAUGHT_BY[function]:
                test()
            pytest.fail(f"no test misses {edit.old.splitlines()[-1].strip()}...)")
