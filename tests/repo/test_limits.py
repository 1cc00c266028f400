"""C code and the manual have the same bounds as Python code."""

import re

import pytest

from pyraft_fast._base import limits
from tests import ROOT

# How a row of docs/limits.md begins, and the bounds that it shows.
ROWS = {
    "a string, or": ["BULK_BYTES_MAX"],
    "a command with": ["COMMAND_BYTES_MAX", "ARGC_MAX"],
    "a reply": ["REPLY_BYTES_MAX"],
    "a transaction": ["COMMAND_BYTES_MAX", "TRANSACTION_MEMORY_BYTES_MAX"],
    "a key for": ["BULK_BYTES_MAX", "VALUE_BYTES_MAX"],
    "`GETLOG`": ["LOG_ITEMS_MAX"],
    "changes that a node keeps": ["FEED_CHANGES_MAX", "FEED_BYTES_MAX"],
    "an `int`": ["STORED_INT_DIGITS_MAX"],
    "a script's steps": ["SCRIPT_STEPS_MAX"],
    "a script's memory": ["SCRIPT_MEMORY_BYTES_MAX", "SCRIPT_GROWN_MEMORY_BYTES_MAX"],
    "scripts cached": ["SCRIPTS_BYTES_MAX"],
    "all function libraries": ["LIBRARIES_BYTES_MAX"],
    "clients per node": ["CLIENTS_MAX"],
    "input from a client": ["INPUT_BYTES_MAX"],
    "watched keys of one": ["WATCH_BYTES_MAX"],
    "watched keys of all": ["WATCHES_BYTES_MAX"],
    "subscriptions": ["SUBSCRIPTIONS_MAX"],
    "a subscriber's": ["SUBSCRIBER_BYTES_MAX"],
    "keys under": ["TRACKED_BYTES_MAX"],
    "tracked prefixes": ["TRACKED_PREFIXES_MAX"],
    "unanswered calls": ["CALLS_MAX"],
    "sessions of": ["SESSIONS_MAX"],
    "replies stored": ["ANSWER_BYTES_MAX", "ANSWERS_BYTES_MAX"],
    "members of": ["MEMBERS_MAX"],
    "a node id": ["NID_BYTES_MAX"],
    "users": ["USERS_MAX", "USER_CHARS_MAX", "USERS_CHARS_MAX"],
    "backups": ["BACKUPS_MAX"],
    "HTTP requests": ["HTTP_REQUESTS_MAX", "HTTP_CONNECTIONS_MAX"],
    "a command's wait": ["ANSWER_SECONDS_MAX", "LEADERLESS_SECONDS_MAX"],
}
UNITS = {"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "million": 10**6}


def mirrored() -> dict[str, int]:
    text = (ROOT / "ext/include/limits.pxi").read_text()
    return {name: int(value) for name, value in re.findall(r"^    (\w+) = (\d+)$", text, re.M)}


def test_every_mirrored_bound_is_the_same() -> None:
    found = mirrored()
    assert found
    assert found == {name: getattr(limits, name, None) for name in found}


def test_no_line_of_the_mirror_was_missed() -> None:
    lines = (ROOT / "ext/include/limits.pxi").read_text().splitlines()
    bounds = [line for line in lines if line and not line.startswith(("#", "cdef"))]
    assert len(bounds) == len(mirrored())


@pytest.mark.parametrize("start", ROWS)
def test_the_manual_shows_the_same_bounds(start: str) -> None:
    lines = (ROOT / "docs/limits.md").read_text().splitlines()
    (cell,) = [line.split("|")[2] for line in lines if line.startswith(f"| {start}")]
    amounts = re.findall(r"(\d[\d.]*) ?([KMG]iB|million|)", cell.replace(",", ""))
    shown = {float(number) * UNITS[unit] for number, unit in amounts}
    assert {getattr(limits, name) for name in ROWS[start]} <= shown


def test_all_bounds_are_positive_numbers() -> None:
    names = [name for name in vars(limits) if name.isupper()]
    assert len(names) > 20
    for name in names:
        assert getattr(limits, name) > 0, name


def test_nested_bounds_fit_into_each_other() -> None:
    assert limits.BULK_BYTES_MAX <= limits.COMMAND_BYTES_MAX < limits.RECORD_BYTES_MAX
    # a reply always fits after output that is too small to pause the connection
    assert limits.REPLY_BYTES_MAX + 2 * limits.OUTPUT_BYTES_PAUSE <= limits.OUTPUT_BYTES_MAX
    assert limits.BULK_BYTES_MAX < limits.REPLY_BYTES_MAX
    # a batch below the soft bound always has room for one more command
    assert limits.BATCH_BYTES_SOFT + limits.COMMAND_BYTES_MAX < limits.RECORD_BYTES_MAX
    assert limits.RECORD_BYTES_MAX < limits.PIPE_FRAME_BYTES_MAX
    assert limits.RECORD_BYTES_MAX < limits.PEER_FRAME_BYTES_MAX <= limits.PEER_QUEUE_BYTES_MAX
    # everything that a node may have in flight to a leader fits into one link's queue
    assert limits.PENDING_BYTES_MAX + limits.BATCH_BYTES_SOFT < limits.PEER_QUEUE_BYTES_MAX
