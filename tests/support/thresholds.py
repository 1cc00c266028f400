"""Makes little data take the paths of large and old data; see `pyraft_fast/_base/thresholds.py`."""

from contextlib import contextmanager
from random import Random

from pyraft_fast._base.thresholds import ReplicatedThresholds, Thresholds, thresholds

SHIPPED = {name: getattr(Thresholds, name) for name in dir(Thresholds) if name[0] != "_"}
REPLICATED = {name for name in SHIPPED if hasattr(ReplicatedThresholds, name)}
# These count bytes or work. A value below 8 would leave only the path for large data.
UNITS = {
    "packed_cost_max": 40,
    "view_elements_max": 100,
    "whole_scan_chars_max": 8,
    "decoded_bytes_max": 8,
    "record_values_max": 8,
    "long_queue_bytes_min": 512,
    "patched_string_bytes_min": 64,
}
LEAST = {
    # The quick check takes two elements from each end of a list that is longer than these two.
    "visited_entries_max": 4,
    "saved_entries_max": 4,
    "patched_string_bytes_min": 5,  # times its unit; the product needs at least 258
}
SHIPPED_SHARE = 0.2  # one lowered threshold can hide the path behind another
# The pages of a scan are the server's choice, so a test that compares single pages keeps these.
SCANS = ("whole_scan_elements_max", "whole_scan_chars_max", "scan_step_keys")


def draw_counter(rng):
    """An index, term or batch number that is about to outgrow 20, 31 or 32 bits."""
    return 2 ** rng.choice((20, 31, 32)) - rng.randint(2, 8)


def draw_thresholds(seed, keep=()):
    """Low values for most thresholds, by name. Those in `keep` are left out.

    Each has its own generator, so a new threshold does not change what a seed gives the others.
    """
    drawn = {}
    for name in sorted(SHIPPED.keys() - set(keep)):
        rng = Random(f"{seed} {name}")
        if rng.random() < SHIPPED_SHARE:
            continue
        if name == "first_batch_number":
            drawn[name] = draw_counter(rng)
        else:
            drawn[name] = rng.randint(LEAST.get(name, 1), 8) * UNITS.get(name, 1)
    return drawn


@contextmanager
def using(values):
    """Set these thresholds within the block. Create the nodes inside it."""
    before = {name: getattr(thresholds, name) for name in values}
    try:
        for name, value in values.items():
            setattr(thresholds, name, value)
        yield
    finally:
        for name, value in before.items():
            setattr(thresholds, name, value)


def as_source(values):
    """Lines for the top of a program that set these thresholds in its serving process."""
    lines = [f"thresholds.{name} = {value}\n" for name, value in values.items()]
    return "".join(["from pyraft_fast._base.thresholds import thresholds\n", *lines])
