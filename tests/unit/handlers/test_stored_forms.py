"""The form in which a container is stored must not silently change what a handler does."""

from contextlib import nullcontext, suppress

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._store.types import LongList, RedisList
from pyraft_fast.errors import RaftException
from tests.unit.handlers.running import NOT_COMPARED, running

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


@pytest.mark.parametrize("kind", [RedisList, LongList])
def test_a_held_list_stays_in_place_when_a_push_makes_it_long(kind):
    """At this length, a list is packed on a node where it was idle, but not after a restart."""
    length = thresholds.long_list_min - 1
    with running(kind=kind, length=length) as cluster:
        cluster.write("node.store.data.create('k', kind(map(str, range(length))))")
        cluster.write("held = data['k']; node.call('rpush', 'k', 'new'); held.popleft()")
        assert cluster.command("llen", "k") == length
        assert cluster.command("lindex", "k", 0) == "1"


@pytest.mark.parametrize("kind", [RedisList, LongList])
def test_a_push_that_is_taken_back_leaves_no_trace_in_the_digest(kind):
    """Only the nodes on which the list is not packed yet would otherwise count a change."""
    length = thresholds.long_list_min - 1
    with running(kind=kind, length=length) as cluster:
        cluster.write("node.store.data.create('k', kind(map(str, range(length))))")
        push = "node.call('rpush', 'k', 'new')"
        with pytest.raises(RaftException, match="division by zero"):
            cluster.write(f"{push}; 1 / 0")
        assert type(cluster.node.store.data.get_unpacked("k")) is kind

        changed = "node.store.tracker.digest.touched(node.store.data)[0]"
        assert cluster.write(f"{push}; node.call('rpop', 'k'); answer = {changed}") == []
        assert type(cluster.node.store.data.get_unpacked("k")) is LongList
        assert cluster.write(f"{push}; answer = {changed}") == ["k"]


@pytest.mark.parametrize(
    ("value", "steps", "is_lost"),
    [
        ({"a": "1"}, "hexpire k 60 fields 1 a, assign", True),
        ({"a": "1"}, "hexpire k 60 fields 1 a, assign, hset k b 2", True),
        ({"a": "1"}, "hdel k a, hset k b 2, assign", True),
        (["a"], "lpop k, rpush k b, assign", True),
        ({"a": "1"}, "assign, hexpire k 60 fields 1 a, hset k b 2", False),
        ({"a": "1"}, "hdel k a, assign, hset k b 2, assign", False),
        (["a"], "lpop k, assign, rpush k b, assign", False),
        (["a"], "lpop k, rpush k b, lpop k, assign", False),
    ],
)
def test_assigning_a_container_over_its_replacement_is_an_error(cluster, value, steps, is_lost):
    cluster.write(f"data['k'] = {value}")
    body = "held = data['k']"
    for step in steps.split(", "):
        body += "; data['k'] = held" if step == "assign" else f"; node.call(*{step.split()})"
    with pytest.raises(RuntimeError, match="has undone") if is_lost else nullcontext():
        cluster.write(body)


@pytest.mark.parametrize(
    ("move", "is_refused"),
    [
        ("data['new'] = data['old']; del data['old']", True),
        ("data['new'] = data.pop('old')", True),
        ("data.update(new=data['old'])", True),
        ("data.setdefault('new', data['old'])", True),
        ("data['new'] = [data['old']]", True),
        ("del data['old']['a']; data['new'] = data['old']", False),
        ("del data['old']['a']; data['new'] = data.pop('old')", False),
        ("data['old'] = data['old']", False),
        ("data['new'] = dict(data['old'])", False),
        ("node.call('rename', 'old', 'new')", False),
    ],
)
def test_a_hash_cannot_lose_its_deadlines_by_an_assignment(cluster, move, is_refused):
    cluster.send("hset", "old", "a", 1, "b", 2)
    cluster.send("hexpire", "old", 600, "fields", 1, "a")
    with pytest.raises(RuntimeError, match="lose their deadlines") if is_refused else nullcontext():
        cluster.write(move)
