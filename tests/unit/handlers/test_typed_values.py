"""Decimals, dates, UUIDs and long integers are stored exactly, and commands respect records."""

from http import HTTPStatus

import pytest

from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._commands.data.lists import do_lrem
from pyraft_fast._native._keyspace import digest
from pyraft_fast._native._resp import encode
from pyraft_fast._store.codes import TAGGED, freeze, thaw
from pyraft_fast._store.types import LongList
from pyraft_fast.errors import CommandError, StorageError
from tests.unit.commands.fake_node import at_level, in_entry
from tests.unit.handlers.running import NOT_COMPARED

pytestmark = NOT_COMPARED

AUTUMN = "datetime(2026, 10, 25, 2, 30"  # this time occurs twice in Oslo
TEXTS = {
    "Decimal('1.50')": "1.50",
    "Decimal('1.5')": "1.5",
    "Decimal('-0e7')": "-0E+7",
    "date(1, 1, 2)": "0001-01-02",
    f"{AUTUMN})": "2026-10-25T02:30:00",
    f"{AUTUMN}, fold=1)": "2026-10-25T02:30:00",
    f"{AUTUMN}, 1, 2, timezone.utc)": "2026-10-25T02:30:01.000002+00:00",
    f"{AUTUMN}, tzinfo=timezone(timedelta(seconds=-61), 'a [t]'))": "2026-10-25T02:30:00-00:01:01",
    f"{AUTUMN}, tzinfo=ZoneInfo('Europe/Oslo'))": "2026-10-25T02:30:00+02:00",
    f"{AUTUMN}, tzinfo=ZoneInfo('Europe/Oslo'), fold=1)": "2026-10-25T02:30:00+01:00",
    "UUID(int=1)": "00000000-0000-0000-0000-000000000001",
    "2**64": "18446744073709551616",
    "-(2**63) - 1": "-9223372036854775809",
    "10**4000 - 1": "9" * 4000,
}


@pytest.mark.parametrize("source", TEXTS)
def test_a_scalar_keeps_its_type_and_clients_see_its_text(cluster, source):
    cluster.write(
        f"v = {source}; data.update(one=v, hash={{v: v}}, list=[v], deep=({{(v,): [v]}},))"
    )
    for key in ("one", "hash", "list", "deep"):
        expected = cluster.get(f"repr(data[{key!r}])")
        cluster.send("copy", key, "copy", "replace")
        cluster.send("restore", key, 0, cluster.command("dump", "copy"), "replace")
        assert cluster.get(f"repr(data[{key!r}])") == expected
    before = cluster.get("repr(data)")
    cluster.restart()
    assert cluster.get("repr(data)") == before
    assert cluster.get("repr(node.call('lindex', 'list', 0))") == cluster.get(f"repr({source})")

    text = TEXTS[source]
    for words, reply in {
        ("get", "one"): text,
        ("mget", "one"): [text],
        ("strlen", "one"): len(text),
        ("hgetall", "hash"): [text, text],
        ("lrange", "list", 0, -1): [text],
        ("lpos", "list", text): 0,
        ("sort", "list", "alpha"): [text],
        ("eval", "return redis.call('lindex', 'list', 0)", 0): text,
        ("eval", "return redis.call('type', 'one').ok", 0): "string",
        ("read", f"answer = node.call('echo', {source})"): text,
    }.items():
        assert encode(cluster.command(*words), 2) == encode(reply, 2), words
    exported = {key.name: key.value[1] for key in rdb_entries(cluster.node.store.dump_items(), 0)}
    assert [exported[key] for key in ("one", "hash", "list")] == [text, {text: text}, [text]]


def test_different_scalars_have_different_digests(cluster):
    values = [cluster.get(source) for source in TEXTS]
    assert len({digest(value) for value in [*values, "1.50"]}) == len(values) + 1


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("10**4000", "more than 4,000 digits"),
        (
            f"{AUTUMN}, tzinfo=type('Z', (tzinfo,), {{'utcoffset': lambda *_: None}})())",
            "offset",
        ),
        ("type('Day', (date,), {})(2027, 1, 2)", "type Day"),
        ("{Decimal('nan'): 1}", "a Decimal as a key"),
    ],
)
def test_a_scalar_that_would_come_back_changed_is_refused(cluster, source, reason):
    with pytest.raises(TypeError, match=reason):
        cluster.write(f"data['key'] = {source}")


@pytest.mark.parametrize("tag", [*range(10, 15), 16])
@pytest.mark.parametrize("text", ["x", 7, "2027-01-02T00:00:00[../x 0]", "2027-01-02T00:00:00 x"])
def test_a_malformed_scalar_is_an_error(tag, text):
    with pytest.raises(StorageError):
        thaw(TAGGED, [tag, text])


def test_a_time_keeps_a_zone_that_this_host_lacks():
    stored = TAGGED, [12, "2027-01-02T00:00:00+01:00[Mars/Olympus 0]"]
    assert freeze(thaw(*stored)) == stored


@pytest.mark.parametrize(
    ("old", "command", "amount", "new"),
    [
        ("1", "incrby", "-1", "0"),
        ("'1'", "incrby", "-1", "'0'"),
        ("Decimal(1)", "incrby", "1", "Decimal('2')"),
        ("1", "incrbyfloat", "1", "2"),
        ("1", "incrbyfloat", "0.5", "1.5"),
        ("1.5", "incrbyfloat", "0.5", "2.0"),
        ("10**30", "incrbyfloat", "1", str(10**30 + 1)),
        (f"Decimal('{10**30}.10')", "incrbyfloat", "0.2", f"Decimal('{10**30}.30')"),
    ],
)
def test_a_number_keeps_its_type(cluster, old, command, amount, new):
    cluster.write(f"data.update(one={old}, record={{'n': {old}}})")
    reply = cluster.send(command, "one", amount)
    assert cluster.send(f"h{command}", "record", "n", amount) == reply
    assert cluster.get("[repr(data['one']), repr(data['record']['n'])]") == [new, new]
    assert float(reply) == cluster.get("float(data['one'])")


def test_a_call_takes_a_copy_of_a_record(cluster):
    cluster.write("job = {'at': (date.min,)}; node.call('rpush', 'jobs', job, 7); job.clear()")
    assert cluster.node.call("rpush", "jobs", {"id": 1}) == 3
    with pytest.raises(TypeError, match="type set"):
        cluster.write("node.call('rpush', 'jobs', 'a', [{1}])")
    with pytest.raises(CommandError, match="let a write handler"):
        cluster.node.call("rpush", "jobs", (1, 2))
    for words in ("'rpush', [], 1", "'hset', 'h', (), 1", "'sadd', 's', ()", "'set', 'k', {}"):
        with pytest.raises(CommandError, match="cannot be an argument"):
            cluster.write(f"node.call({words})")
    assert cluster.get("data['jobs'] == [{'at': (date.min,)}, '7', {'id': 1}]")


def test_hashes_and_trees_take_each_others_commands(cluster):
    cluster.write("data['ann'] = {'prefs': {'lang': 'en'}}")
    cluster.send("tset", "ann/prefs", "lang", "no")
    cluster.send("tmk", "tree")
    cluster.send("hset", "tree", "name", "é" * 300)
    cluster.restart()
    assert cluster.get("data['ann']") == {"prefs": {"lang": "no"}}
    assert cluster.send("tget", "tree", "name") == cluster.send("hget", "tree", "name") == "é" * 300


def test_a_script_gets_every_digit_of_a_stored_number(cluster):
    cluster.write("data['post'] = {'id': 2**53 + 1}")
    for call in ("redis.call('hget', 'post', 'id')", "redis.call('hgetall', 'post')[2]"):
        assert int(cluster.send("eval", f"return {call}", 0)) == 2**53 + 1


@pytest.mark.parametrize("padding", [1, 6000])
@pytest.mark.parametrize("element", [7, -300, 2**63, 2.5, 3.0, 1e-7, True, False])
def test_a_number_in_a_list_is_found_by_the_text_that_clients_see(cluster, element, padding):
    shown = encode(element).split()[-1].lstrip(b":+").decode()
    cluster.write(f"pad = ['x'] * {padding}; data['l'] = [*pad, {element}, 1, None, *pad]")
    cluster.send("rpush", "l", shown)  # this packs a long list
    assert cluster.send("lpos", "l", shown, "count", 0) == [padding, 2 * padding + 3]
    assert cluster.send("lpos", "l", "0" + shown) is None
    assert cluster.write(f"answer = data['l'].count({shown!r})") == 1

    cluster.send("linsert", "l", "before", shown, "new")
    assert cluster.send("lpos", "l", "new") == padding
    assert cluster.send("lrem", "l", 0, shown) == 2


@pytest.mark.parametrize("kind", [list, LongList])
@pytest.mark.parametrize(("level", "count"), [(9, 0), (10, 2)])
def test_old_levels_do_not_find_a_number_by_its_text(kind, level, count):
    node = at_level(level)
    # A member of an enum counts, since a node that has loaded a snapshot has its value instead.
    node.store.put("l", kind([*range(6000), HTTPStatus.NOT_FOUND]))
    with in_entry(node.store):
        assert do_lrem(node, ["lrem", "l", "0", "404"]) == count
