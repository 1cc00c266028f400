"""The list of thresholds is true to the code, and to the logs that exist."""

import re

from pyraft_fast._store import rules
from pyraft_fast._store.types import LongList
from tests import ROOT
from tests.support.sources import CYTHON, PYTHON
from tests.support.thresholds import REPLICATED, SHIPPED, using
from tests.unit.commands.fake_node import FakeNode


def test_the_product_reads_every_threshold():
    text = "".join(path.read_text() for path in [*PYTHON, *CYTHON])
    assert not SHIPPED.keys() - set(re.findall(r"\b(?:thresholds|sizes)\.(\w+)", text))


def test_compiled_code_follows_a_change():
    with using({"long_list_min": 3, "packed_cost_max": 1}):
        node = FakeNode()
        node.run("rpush", "jobs", *"abc")
        assert type(node.store.get_raw("jobs")) is LongList


def test_old_logs_keep_the_values_that_wrote_them():
    assert {name: SHIPPED[name] for name in REPLICATED} == {
        "digested_keys_max": 1024,
        "expired_keys_max": 1000,
        "first_batch_number": 1,
        "migrated_items_max": 2000,
        "plain_list_max": 10_000,
        "record_length_max": 1024,
        "record_values_max": 4096,
        "saved_entries_max": 64,
        "visited_entries_max": 8,
        "walked_keys_max": 4096,
        "watched_elements_max": 128,
        "whole_scan_chars_max": 65_536,
        "whole_scan_elements_max": 512,
    }


def test_compiled_code_has_the_levels_of_the_rules():
    text = (ROOT / "pyraft_fast/_native/_entry_level.pxd").read_text()
    mirrored = {name: int(level) for name, level in re.findall(r"(\w+) = (\d+)", text)}
    assert mirrored and mirrored == {name: getattr(rules, name) for name in mirrored}
