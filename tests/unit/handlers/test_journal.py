"""A write handler or a script is all or nothing. `test_random_undo` covers the data themselves."""

import copy
import tracemalloc
from contextlib import suppress
from dataclasses import dataclass

import pytest

from pyraft_fast import Index, Machine, raft, read, write
from pyraft_fast._store.watches import Watch
from pyraft_fast.errors import CommandError, ReplyError, TryAgain
from pyraft_fast.testing import Cluster
from tests.support.thresholds import using
from tests.unit.handlers.journaled import NAMES, Node
from tests.unit.handlers.running import read as read_handler

SIZES = [3, 2000]
FAIL = "; 1 / 0"
BY_NAME = "data['ids'] = data['users']; data['users'] = {str(n): x for n, x in data['ids'].items()}"


@pytest.fixture
def node():
    return Node(warm_max=100)


def fail(node, statements):
    before = node.state()
    with pytest.raises(ZeroDivisionError):
        node.write(statements + FAIL)
    assert node.state() == before


def fill(node, count):
    node.write(f"data['users'] = {{n: {{'cart': ['pen']}} for n in range({count})}}")
    node.write(f"data['jobs'] = [[n] for n in range({count})]")


@pytest.mark.parametrize("count", SIZES)
@pytest.mark.parametrize(
    "mistake",
    [
        "data['users'][1]['tags'] = {1}",
        "data['users'][1]['cart'].append(object())",
        "data['users'][1]['all'] = data['users']",
        "data['users'][frozenset()] = 1",
        "data['jobs'][1].append({1})",
        "data['jobs'].append(data['jobs'])",
        "data['jobs'][1].append({1}); node.call('rename', 'jobs', 'other')",
        "data['jobs'][0].append({1}); node.call('lmove', 'jobs', 'other', 'left', 'left')",
        "data['users'][1]['tags'] = {1}; node.call('hexpire', 'users', 9, 'fields', 1, 'x')",
        "data['users'][1]['tags'] = {1}; node.call('swapdb', 0, 1)",
        "node.function('hset', 'users', 'x', {1})",
        "node.call('hexpire', 'users', 9, 'fields', 1, 'x'); data['users'][1]['tags'] = {1}"
        "; node.call('rename', 'users', 'other')",
        "data['pair'][0].append({1}); node.call('rename', 'pair', 'other')",
        "x = []\nfor _ in range(50): x = [x, x]\ndata['jobs'][1] = x",
    ],
)
def test_a_value_that_cannot_be_stored_is_refused_at_any_size(node, count, mistake):
    fill(node, count)
    node.run("hset", "users", "x", "1")
    node.write("data['pair'] = [], 1")
    before = node.state()
    with pytest.raises(TypeError, match="cannot be stored"):
        node.write(f"data['n'] = 1\n{mistake}")
    assert node.state() == before


@pytest.mark.parametrize("count", [3, 70])
def test_a_value_cannot_grow_too_deep_by_moving_at_any_size(node, count):
    wrap = f"data['state'] = {{'before': data.get('state'), **dict.fromkeys(range({count}))}}"
    for _ in range(100):
        node.write(wrap)
    with pytest.raises(TypeError, match="more than 100 inside each other"):
        node.write(wrap)
    node.write("data['moved'] = {**data.pop('state')}")


@pytest.mark.parametrize("count", SIZES)
def test_a_part_that_has_left_the_data_may_hold_anything(node, count):
    fill(node, count)
    node.write("data['users'].pop(1)['tags'] = {1}; data['jobs'].pop(1).append({1})")
    assert len(node.data["users"]) == len(node.data["jobs"]) == count - 1


@pytest.mark.parametrize("count", SIZES)
def test_a_shared_part_is_copied_and_an_enum_replaced_at_any_size(node, count):
    fill(node, count)
    node.write("user = data['users'][1]; user.update(order=user['cart'], color=Color.RED)")
    node.write("data['users'][1]['cart'].clear()")
    assert repr(node.data["users"][1]) == "{'cart': [], 'order': ['pen'], 'color': 'red'}"


@pytest.mark.parametrize("count", SIZES)
@pytest.mark.parametrize(
    "expression",
    [
        "json.dumps([users, jobs])",
        "repr([users, jobs, users.items(), users.values(), users.keys()])",
        "[users.__class__, jobs.__class__, type(users)(), type(jobs)('ab')]",
        "[type(one) for one in (copy.copy(users), copy.deepcopy(jobs), users | {}, jobs + [])]",
        "[users == dict(users), jobs == list(jobs), (1, users[1]) in users.items()]",
        "operator.iadd(mine := [], jobs) is mine",
        "operator.iconcat(jobs, [1]) is jobs",
        "[type(users) is dict, type(jobs) == list, {list: 1}[type(jobs)], type(jobs).__name__]",
    ],
)
def test_a_fetched_container_behaves_like_a_plain_one(node, count, expression):
    fill(node, count)
    statements = f"users, jobs = data['users'], data['jobs']; answer = {expression}"
    variables = {**NAMES, "data": copy.deepcopy({key: node.data[key] for key in ("users", "jobs")})}
    exec(statements, variables)
    assert node.write(statements) == variables["answer"]


@pytest.mark.parametrize(
    "statements",
    [
        "data['users'][7]['cart'].append(1); del data['users'][8]; data['users'][-1] = {}",
        "data['jobs'][7].append(1); data['jobs'].append([]); data['jobs'].pop()",
        "heapq.heappush(data['jobs'], heapq.heappop(data['jobs']))",
        "next(iter(data['users'].values()))['cart'].clear()",
        "del data['7']; node.call('lpop', 'queue'); node.call('setbit', 'bits', 7, 1)",
        "node.call('srem', 'set', 7); node.call('zadd', 'ranks', 0, 7)",
    ],
)
@pytest.mark.allocations
def test_a_small_change_copies_no_large_container(node, statements):
    count = 20_000
    fill(node, count)
    names = [str(number) for number in range(count)]
    node.data.update(dict.fromkeys(names, 1))
    node.run("rpush", "queue", *names)
    node.run("sadd", "set", *names)
    node.run("zadd", "ranks", *(word for name in names for word in (name, name)))
    for bit in "01":  # the second packs it
        node.run("setbit", "bits", str(80 * count), bit)
    node.write("data['jobs'].append([10**6])")  # so that the list has spare room

    tracemalloc.start()
    try:
        node.write(statements)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 4 * count


@pytest.mark.parametrize("count", SIZES)
@pytest.mark.parametrize(
    "statements",
    [
        "node.function('rpop', 'jobs'); data['jobs'][0].clear()",
        "data['users']; node.call('hexpire', 'users', 9, 'fields', 1, 'x')"
        "; data['users'][1].clear()",
        "data['new'] = [1]; node.call('rpoplpush', 'jobs', 'new'); data['new'][0].clear()",
        "data['new'] = [1]; data['jobs']; node.call('rpoplpush', 'jobs', 'new')"
        "; data['new'][0].clear()",
        "node.function('rpoplpush', 'jobs', 'new'); data['new'][0].clear()",
    ],
)
def test_a_part_that_a_command_has_put_into_another_container_is_restored(node, count, statements):
    fill(node, count)
    node.run("hset", "users", "x", "1")
    fail(node, statements)


@pytest.mark.parametrize("run", [Node.write, read_handler])
@pytest.mark.allocations
def test_a_loop_keeps_no_copy_of_each_record(node, run):
    count = 20_000
    fill(node, count)
    node.write(BY_NAME)
    tracemalloc.start()
    try:
        run(node, lambda node, words: sum(len(user) for user in node.data["users"].values()))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < count


def test_a_large_container_that_a_reader_holds_is_not_copied(node):
    fill(node, 2000)
    held = node.data["users"]
    node.write("data['users'][1]['cart'].clear(); data['twin'] = data['users']")
    assert node.data["users"] is held is not node.data["twin"]


@pytest.mark.parametrize("added", [0, 5, 500])
@pytest.mark.parametrize("removed", ["[::3]", "[::-1]", "[40:]", "[:40]"])
def test_removed_keys_return_to_their_places_even_after_a_resize(node, added, removed):
    node.data.update({f"k{number}": "x" for number in range(80)})
    node.run("del", "k1", "k41", "k79")
    fail(
        node,
        f"[(data.pop(key), data.update({{f'{{key}} {{n}}': 1 for n in range({added} // 5)}}))"
        f" for key in list(data){removed}]",
    )
    assert all(node.data[key] == "x" for key in node.data)


@pytest.mark.parametrize("count", SIZES)
def test_the_outcome_shows_every_change_and_no_read(count):
    def outcome(statements):
        node = Node()
        fill(node, count)
        node.write(f"users, jobs = data['users'], data['jobs']; {statements}")
        return node.store.outcome.take()[0]

    changes = [
        "pass",
        "users[1]['cart'][0] = 1",
        "users[1]['cart'][0] = True",
        "users[2]['cart'][0] = True",
        "users[1] = users.pop(1)",
        "del users[1]",
        "jobs[1].append(1)",
        "jobs[2].append(1)",
        "jobs.reverse()",
        "jobs.insert(1, [7])",
        "jobs.insert(2, [7])",
        "node.set_ttl('jobs', node.now() + 9)",
    ]
    outcomes = [*map(outcome, changes)]
    assert len(set(outcomes)) == len(changes)
    assert [outcome(f"list(users.items()), list(jobs); {one}") for one in changes] == outcomes


@pytest.mark.parametrize(
    "statements",
    [
        "[int(n) % 7 or user['cart'].append(n) for n, user in users.items()]",
        "[user.update(old=True) for user in [users[n] for n in users][::3]]",
        "[cart.clear() for cart in [user['cart'] for user in users.values()][::3]]",
        "[int(n) % 7 or users.update({n: users['1']}) for n in users if users[n]]",
        "[users.pop(n)['cart'].clear() for n in [*users] if users[n] and int(n) % 3]",
        "ids = data['ids']; any(map(callable, ids.values())); ids.pop(True)",
        "[job[0] % 7 or job.append(1) for job in jobs]",
        "[jobs[n][0] % 7 or jobs.insert(0, jobs[n]) for n in range(90)]",
        "[jobs[-n].append(n) for n in range(70) if jobs[n][0] % 7 == 0 and jobs.pop(0)]",
        "[job.clear() for job in jobs.copy()]; [user.clear() for user in users.copy().values()]",
        "node.call('tset', 'tree/a', 'b', 1); users['1'].clear()",
    ],
)
def test_a_loop_does_the_same_after_a_failure_and_after_a_restart(statements):
    def result(restarts):
        node = Node()
        fill(node, 100)
        node.write(BY_NAME)
        node.run("tmk", "tree")
        node.run("tmk", "tree/a")
        loops = "users, jobs = data['users'], data['jobs']; any(map(callable, users.values())); "
        if restarts:
            node = node.reloaded()
        else:
            fail(node, loops + statements)
        node.write(loops + statements)
        node.check_unshared()
        return node.state(), node.store.outcome.take()[0]

    assert result(restarts=True) == result(restarts=False)


def test_fields_expire_after_their_hash_has_come_back(node):
    for removal in ("node.call('flushall')", "node.call('hpersist', 'h', 'fields', 1, 'a')"):
        node.run("hsetex", "h", "ex", "5", "fields", "1", "a", "1")
        fail(node, f"{removal}; node.store.next_deadline_ms()")  # which tidies the index
        node.clock_ms += 6000
        node.write("pass")
        assert not node.state()


def test_expired_keys_stay_hidden_after_an_undo():
    with using({"expired_keys_max": 1}):
        node = Node()
        for key in "abcde":
            node.run("set", key, "1", "ex", "1")
        node.clock_ms += 2000
        node.write("pass")
        with suppress(ZeroDivisionError):
            node.write("list(data)" + FAIL)
        assert node.store.tracker.is_behind


def test_fields_that_expire_during_a_failed_write_come_back_whole():
    with using({"expired_keys_max": 1}):
        node = Node()
        for key in "abcd":
            node.run("hsetex", key, "ex", "1", "fields", "1", "f", "1")
        node.run("swapdb", "0", "1")
        for key in "abcd":
            node.run("set", key, "1", "px", "500")
        node.clock_ms += 2000
        with suppress(ZeroDivisionError):
            node.write("node.call('swapdb', 0, 1); list(data)" + FAIL)
        for _ in range(8):
            node.write("pass")
        assert not node.state()


class Listener(list):
    __hash__ = object.__hash__

    def receive(self, message):
        self.append(bytes(message.encode(2)).split()[-1].decode())


def test_messages_and_events_wait_for_the_commit(node):
    node.store.changes.choose_events("KA")
    node.store.channels.join(heard := Listener(), "p", "*")
    statements = "node.call('publish', 'news', 'hello'); node.call('set', 'k', 1)"
    fail(node, statements)
    assert not heard
    node.write(statements)
    assert heard == ["hello", "set"]


def test_only_a_committed_write_breaks_a_watch(node):
    node.store.watches.add(watch := Watch(1, 1, 1), ["k"], True)
    fail(node, "data['k'] = 1")
    assert node.store.watches.is_intact(watch)
    node.write("data['k'] = 1")
    assert not node.store.watches.is_intact(watch)


@pytest.mark.parametrize(("error", "kept"), [(CommandError("no"), 1), (TryAgain("busy"), None)])
def test_a_returned_error_keeps_the_changes_unless_it_invites_a_retry(node, error, kept):
    with suppress(TryAgain):
        node.write(lambda node, words: node.data.update(failures=1) or error)
    assert node.data.get("failures") == kept


@pytest.mark.parametrize(
    ("mistake", "advice", "corrected"),
    [
        ("data['n'] += 1", "keep_expiry=True", "data.set('n', 2, keep_expiry=True)"),
        ("data['n'] = 2", "keep_expiry=False", "data.set('n', 2, keep_expiry=False)"),
        ("data['n'] = 2", "has a deadline", "data['n'] = 2; node.set_ttl('n', node.now() + 5)"),
        ("data['n'] = 2", "has a deadline", "data['n'] = 2; node.clear_ttl('n')"),
        ("node.set_ttl('n', 60)", r"node.now\(\) \+ 60", "node.set_ttl('n', node.now() + 60)"),
        ("data[7] = 1", r"str\(key\)", "data['7'] = 1"),
    ],
)
def test_a_likely_mistake_is_refused_with_a_remedy_that_works(node, mistake, advice, corrected):
    node.write("data['n'] = 1; node.set_ttl('n', node.now() + 9)")
    before = node.state()
    with pytest.raises((RuntimeError, ValueError, TypeError), match=advice):
        node.write(mistake)
    assert node.state() == before
    node.write(corrected)
    assert node.state() != before


def test_a_number_that_is_a_key_already_stays_within_reach(node):
    node.data[7] = 1
    node.write("data[7] += 1; data['7'] = data.pop(7)")
    assert node.data == {"7": 2}


SCRIPT = "redis.call('rpop', 'jobs') redis.call('publish', 'news', 'hello') "


@pytest.mark.parametrize(
    ("rest", "is_kept"),
    [
        ("error('mine')", True),
        ("redis.call('select', 1) while true do redis.call('rpush', 'more', 1) end", False),
        ("local text = 'x' while true do text = text .. text end", False),
    ],
)
def test_only_a_script_that_the_node_stops_is_undone(node, rest, is_kept):
    node.store.databases.enter("config:shared").put("raft-script-steps", "100000")
    node.store.channels.join(heard := Listener(), "", "news")
    node.run("rpush", "jobs", *"abc" * 100)
    before = node.state()
    with pytest.raises((ReplyError, CommandError)):
        node.run("eval", SCRIPT + rest, "0")
    assert (node.state() != before) == bool(heard) == is_kept


@pytest.mark.parametrize(
    ("loop", "ends"),
    [
        ("for at = 0, 7999 do redis.call('getbit', 'moved', at) end", True),
        ("for at = 7999, 0, -1 do redis.call('bitfield', 'moved', 'get', 'u1', at) end", True),
        ("for at = 0, 7999 do redis.call('getbit', 'moved', at % 2) end", False),
        ("for at = 8000, 15999 do redis.call('getbit', 'moved', at) end", False),
    ],
)
def test_a_script_may_make_one_pass_over_the_bits_of_a_string(node, loop, ends):
    node.store.databases.enter("config:shared").put("raft-script-steps", "100000")
    node.run("set", "bits", "x" * 1000)
    with suppress(ReplyError):
        node.run("eval", f"redis.call('rename', 'bits', 'moved') {loop}", "0")
    assert ("moved" in node.data) == ends


@dataclass
class Sale:
    buyer: str


class Seats(Machine):
    sales: dict[str, Sale]
    by_buyer = Index("sales", "buyer")

    @write
    def sell(self, seat: str, buyer: str) -> None:
        self.sales[seat] = Sale(buyer)

    @read
    def of(self, buyer: str) -> list[str]:
        return list(self.by_buyer.keys(low=buyer))


@raft.write_handler
def buy(node, seat: str, buyer: str, can_pay: bool):
    node.get_handler_func("seats.sell")(node, ["seats.sell", seat, buyer])
    if not can_pay:
        raise raft.RaftException("not enough money")


def test_the_write_of_a_machine_is_undone_with_the_handler_that_has_called_it():
    with Cluster(Seats, handlers=[buy]) as cluster:
        feed = cluster.node.machines.feed
        feed.keep()
        cluster.send("buy", "a1", "ann", 1)
        for seat in ("a1", "a2"):
            with pytest.raises(raft.RaftException, match="not enough"):
                cluster.send("buy", seat, "bob", 0)
        assert (cluster[Seats].of("ann"), cluster[Seats].of("bob")) == (["a1"], [])
        assert [change.name for change in feed.history()[1]] == ["a1"]


@raft.write_handler
def resell(node, *buyers: str):
    for buyer in buyers:
        node.get_handler_func("seats.sell")(node, ["seats.sell", "a1", buyer])
    raise raft.RaftException("not enough money")


def test_an_index_forgets_all_values_that_an_undone_handler_has_given_an_item():
    with Cluster(Seats, handlers=[resell]) as cluster:
        cluster[Seats].sell("a1", "ann")
        for buyers in (["bob", "cy"], ["ann", "bob"], ["bob", "ann"], ["bob", "ann", "cy"]):
            with pytest.raises(raft.RaftException, match="not enough"):
                cluster.send("resell", *buyers)
            assert (cluster[Seats].of("ann"), cluster[Seats].of("bob")) == (["a1"], [])
