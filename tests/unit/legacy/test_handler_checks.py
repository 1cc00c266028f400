"""At level 11, a value that cannot be stored is undone or kept, and other mistakes pass."""

from enum import Enum
from unittest.mock import patch

import pytest

from pyraft_fast._server.replica.housekeeping import RECHECK_SECONDS
from pyraft_fast._server.upgrades import negotiator
from pyraft_fast._store.types import LongList
from pyraft_fast.errors import CommandError, TryAgain
from tests.support.level_11 import write_level_11
from tests.support.thresholds import using
from tests.unit.handlers.running import NOT_COMPARED, running_at_11
from tests.unit.ready.started import started
from tests.unit.server import fake

pytestmark = NOT_COMPARED


@pytest.fixture
def cluster():
    with running_at_11(EMPTY=[], TryAgain=TryAgain) as cluster:
        yield cluster


def rise(cluster):
    with patch.object(negotiator, "LEVEL", 12):
        cluster.pass_time(2)  # a new cluster takes the highest level
    assert cluster.node.store.level == 12


def faults(cluster):
    return "; ".join(cluster.node.store.databases.full_checks.faults.values())


@pytest.mark.parametrize("count", [1, 64, 65, 2000])
def test_a_refused_write_deletes_no_account(cluster, count):
    cluster.write(f"data['bank'] = dict.fromkeys(range({count}), 100)")
    with pytest.raises(TypeError, match=r"'bank': a value of type Fraction .* at \[0\]") as caught:
        cluster.write("for name in data['bank']: data['bank'][name] *= Fraction(3, 2)")

    is_undone = count <= 64
    assert cluster.get("[*map(int, data['bank'].values())]") == [100 if is_undone else 150] * count
    assert ("RAFT.REPAIR PRUNE" in str(caught.value)) == bool(faults(cluster)) != is_undone

    cluster.write("for name in data['bank']: data['bank'][name] = int(data['bank'][name])")
    for _ in range(RECHECK_SECONDS + 1):
        cluster.pass_time(1)
    assert not faults(cluster)
    cluster.restart()
    assert cluster.send("hlen", "bank") == count


@pytest.mark.parametrize(
    "mistake",
    [
        "data['ann']['tags'] = {1}",
        "ann = data['ann']; ann['log'].append({1}); data['ann'] = ann",
        "data['ann'].pop('log'); data['ann']['me'] = data['ann']",
        "data['many']['7']['tags'] = {1}",
        "data['many']['new'] = {1}",
        "data['ann']['tags'] = data['many']['7']['tags'] = {1}",
        "data.setdefault('bob', {})['tags'] = {1}",
        "data['pair'][0].append({1})",
        "data['list'].append({1})",
        "data['set'].add(frozenset())",
        "data['zset'].add('b', Decimal(1))",
        "data['expiring']['b'] = {1}",
    ],
)
def test_a_mistake_is_undone_if_the_node_has_the_old_contents(cluster, mistake):
    cluster.write(
        "data.update(ann={'log': []}, pair=([], 1), many={str(n): {} for n in range(99)})"
    )
    for line in (
        "rpush list a",
        "sadd set a",
        "zadd zset 1 a",
        "hsetex expiring ex 9 fields 1 a 1",
    ):
        cluster.send(*line.split())
    before = cluster.get("repr(data)")
    with pytest.raises(TypeError, match="; store None"):
        cluster.write(mistake, "7", "new", "new")
    cluster.restart()
    assert cluster.get("repr(data)") == before
    assert cluster.send("httl", "expiring", "fields", 1, "a")[0] > 0


@pytest.mark.parametrize(("push", "pop"), [("lpush", "rpop"), ("rpush", "lpop")])
def test_a_mistake_is_undone_in_a_long_list_that_was_drained(push, pop):
    """The remaining elements are in the list's front in one case, and in its tail in the other."""
    sizes = {"long_list_min": 100, "list_block_elements": 4, "plain_list_max": 1}
    with using(sizes), running_at_11() as cluster:
        cluster.send(push, "jobs", *["done"] * 100)
        cluster.write(f"node.call('{push}', 'jobs', {{'log': []}}, {{'log': []}})")
        cluster.send(pop, "jobs", 100)
        assert cluster.node.store.data.kind("jobs") is LongList

        with pytest.raises(TypeError, match="; store None"):
            cluster.write("data['jobs'][1]['log'].append({1})")
        assert cluster.get("list(data['jobs'])") == [{"log": []}] * 2


@pytest.mark.parametrize(
    "take",
    [
        "data['todo'].pop()",
        "node.call('rpop', 'todo')",
        "data.pop('job')",
        "data['all']['todo'].pop()",
    ],
)
def test_no_undo_loses_what_the_handler_has_moved(cluster, take):
    cluster.write("data.update(todo=[{'id': 1}], job={'id': 1})")
    cluster.write("data['all'] = {'done': [], 'todo': [{'id': 1} for _ in range(99)]}")
    with pytest.raises(TypeError, match="could not undo"):
        cluster.write(f"data['all']['done'].append({{**{take}, 'tags': {{1}}}})")
    cluster.send("raft.repair", "prune")
    cluster.restart()
    assert cluster.get("data['all']['done']") == [{"id": 1}]


@pytest.mark.parametrize("value", ["{1}", "[events, events]"])
def test_only_the_write_that_left_the_value_fails(cluster, value):
    cluster.write("data['ticket'] = {'events': ['seen'] * 100}")
    for _ in range(2):
        with pytest.raises(TypeError, match=r"at \['events'\]\[100\]"):
            cluster.write(f"events = data['ticket']['events']; events.append({value})")
        assert "['events'][100]" in faults(cluster)
        cluster.write("data['ticket']['state'] = 'open'; node.set_ttl('ticket', node.now() + 99)")
        cluster.write("data['ticket']['events'].pop()")
    cluster.restart()
    assert cluster.get("data['ticket']") == {"events": ["seen"] * 100, "state": "open"}


@pytest.mark.parametrize(
    ("statement", "warns"),
    [
        ("user['order'] = user['cart']", True),
        ("data['order'] = user['cart']", True),
        ("data['twin'] = user", True),
        ("user['order'] = (user['cart'], 1)", True),
        ("user['order'] = EMPTY", True),
        ("user['order'] = {'items': EMPTY}", True),
        ("data['order'] = {'items': EMPTY}", False),  # a new value is copied at any size
        ("user['order'] = answer = []", False),
        ("user['order'] = []; answer = {'a': user['order'], 'b': [user['order']]}", False),
        ("user['order'] = user.pop('cart')", False),
        ("answer = [user['cart']]", False),
        ("data['user'] = {**user, 'at': (1, 2), 'also': (1, 2)}", False),
    ],
)
def test_only_a_part_that_a_large_value_would_share_is_warned_of(cluster, caplog, statement, warns):
    cluster.write("data['user'] = {'cart': ['pen']}")
    cluster.write(f"user = data['user']; {statement}")
    assert ("handler 'write' put one list or dict into two places" in caplog.text) == warns


@pytest.mark.parametrize("key", [7, 7.5, None, b"7"])
def test_a_key_that_is_no_str_is_warned_of_and_listed_as_text(cluster, caplog, key):
    assert cluster.write(f"data[{key}] = 1; answer = len(node.call('keys', '*'))") == 1
    assert f"the key {key!r} is no str" in caplog.text
    listed = key if key == b"7" else str(key)
    assert cluster.command("keys", "*") == cluster.command("scan", 0)[1] == [listed]
    assert cluster.command("randomkey") == listed
    assert key == b"7" or cluster.get("[data[key] for key in node.call('keys', '*')]") == [1]


def test_a_shared_record_does_not_escape_to_another_database(cluster):
    cluster.write("data['a'] = {'n': 1}")
    cluster.write("data['b'] = data['a']; node.call('move', 'b', 1)")
    rise(cluster)
    cluster.write("data['a']['n'] = 2")
    assert cluster.node.store.databases.enter(1).data["b"] == {"n": 1}


@pytest.mark.parametrize("count", [10, 65, 2000])
@pytest.mark.parametrize("key", ["queues", "workers"])
def test_no_undo_loses_a_job_from_a_part_that_was_not_saved(cluster, count, key):
    cluster.write(f"data.update(queues={{n: [n] for n in range({count})}}, workers={{}})")
    cluster.write(f"data['{key}']['busy'] = []")
    with pytest.raises(TypeError, match="could not undo"):
        cluster.write(f"data['{key}']['busy'].append([data['queues'][5].pop(), {{1}}])")
    cluster.send("raft.repair", "prune")
    assert cluster.get(f"data['{key}']['busy'][0][0]") == 5


@pytest.mark.parametrize("debit", ["data['wallet'] -= 30", "node.call('decrby', 'wallet', 30)"])
def test_no_undo_takes_back_half_of_a_transfer(cluster, debit):
    cluster.write("data.update(wallet=100, shop={'cents': 0})")
    with pytest.raises(TypeError, match="could not undo"):
        cluster.write(f"{debit}; data['shop']['cents'] += 30; data['shop']['tags'] = {{1}}")
    cluster.send("raft.repair", "prune")
    assert cluster.get("[data['wallet'], data['shop']]") == [70, {"cents": 30}]


class State(str, Enum):
    PAID = "paid"


def test_a_handler_that_fails_keeps_its_changes_and_its_mistakes_pass(cluster, caplog):
    cluster.send("set", "n", 1, "ex", 60)
    with pytest.raises(ZeroDivisionError):
        cluster.write("data['n'] = 2; node.set_ttl('gone', 60); node.request('del', 'n'); 1 / 0")
    with pytest.raises(CommandError, match="has changed data"):
        cluster.write("node.call('incr', 'n'); raise TryAgain('busy')")
    assert (cluster.send("get", "n"), cluster.send("ttl", "n")) == ("3", -1)
    assert caplog.text.count("will fail in a new write") == 3 * 3  # on each node


def test_an_error_says_whether_changes_were_kept(tmp_path, monkeypatch):
    def transfer(node, words):
        node.data["log"].extend(words[1:])
        raise KeyError("bob")

    write_level_11(monkeypatch)
    monkeypatch.setattr(fake, "LEVEL_MIN", 11)
    with started(tmp_path) as node:
        node.request("rpush", "log", "opened")
        node.worker.handler["transfer"] = [transfer, "we", 0, 0]
        plain = "ERR handler 'transfer' failed: KeyError: 'bob'"
        assert node.request("transfer").wire() == plain
        kept = node.request("transfer", "debit").wire()
        assert kept == f"{plain}; the changes that it had made were kept"


def test_the_entry_that_reaches_level_12_separates_what_is_shared():
    with running_at_11(State=State) as cluster:
        cluster.write("data['users'] = [{'cart': ['pen']} for _ in range(2000)]")
        cluster.write("user = data['users'][7]; user.update(order=user['cart'], state=State.PAID)")
        user = cluster.node.store.data.live("users")[7]
        assert user["order"] is user["cart"] and user["state"] is State.PAID
        del user

        rise(cluster)
        cluster.write("data['users'][7]['cart'].clear()")
        expected = "{'cart': [], 'order': ['pen'], 'state': 'paid'}"
        assert cluster.get("repr(data['users'][7])") == expected
