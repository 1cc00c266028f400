"""The form in which a container is stored must not silently change what a handler does."""

from contextlib import suppress

import pytest

from pyraft_fast._commands.types import LongList, RedisList
from pyraft_fast._native._entry_level import begin_entry, end_entry
from tests.unit.handlers.running import NOT_COMPARED

pytestmark = NOT_COMPARED


@pytest.mark.parametrize("kind", [RedisList, LongList])
@pytest.mark.parametrize("method", ["extend", "__iadd__"])
@pytest.mark.parametrize(
    "source",
    [
        lambda jobs: (job for job in "aab" if job not in jobs),
        lambda jobs: (job + 1000 for job in jobs if job < 2500),
        lambda jobs: map(int, "12x"),
        lambda jobs: jobs,
    ],
)
def test_a_list_is_extended_as_in_python(kind, method, source):
    ours, plain = kind(range(1000)), list(range(1000))
    for jobs in ours, plain:
        with suppress(ValueError):
            getattr(jobs, method)(source(jobs))
    assert ours == plain


@pytest.mark.parametrize("method", ["extend", "extendleft", "__iadd__"])
@pytest.mark.parametrize(("level", "count"), [(9, 2), (10, 1)])
def test_only_old_levels_run_a_generator_ahead(method, level, count):
    jobs = LongList()
    begin_entry(level)
    try:
        getattr(jobs, method)(job for job in "aa" if job not in jobs)
    finally:
        end_entry()
    assert len(jobs) == count
