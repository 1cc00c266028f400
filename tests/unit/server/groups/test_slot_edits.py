"""Large and busy keys move as edits, and arrive as the source has them."""

from decimal import Decimal
from random import Random

import pytest

from pyraft_fast._base.limits import MIB, RECORD_BYTES_MAX
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._server.groups import chunks, edits
from pyraft_fast._server.groups.codec import encode
from pyraft_fast._server.groups.router import DirtyKeys
from pyraft_fast._server.groups.state import KEY, STORE
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import STREAM, freeze
from pyraft_fast._store.stream_codes import shift_times
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet
from pyraft_fast.errors import CommandError, RaftException
from tests.e2e.groups.moves import moving as moving

AHEAD_MS = 499_000  # the target's clock
# A capital letter is a key of that type, @ a member, and # a small number.
EDITED = (
    """
append T @|setrange T # @|setbit T # 1|bitfield T incrby u8 # #|pfadd P @
hset H @ @|hmset H @ #|hsetnx H @ #|hdel H @|hincrby H @ #|hincrbyfloat H @ 0.1
lpush L @ @|rpush L @ @|lpushx L @|rpushx L @|lpop L|rpop L 2|lset L # @|lrem L 1 @|ltrim L 1 -1
linsert L before @ @|lmove L L left right|lmove L L RIGHT left|rpoplpush L L|blpop {a}none L 0
brpop L L 0|blmove L L left left 0|brpoplpush L L 0|lmpop 2 L L right count 2|blmpop 0 1 L left
sadd S @ @|srem S @|spop S|spop S 2|spop S 0|smove S S @|sinterstore {a}out S S
zadd Z # @ # @|zincrby Z # @|zrem Z @|zpopmin Z|zpopmax Z 2|bzpopmin Z Z 0|bzpopmax Z 0
zmpop 1 Z min count 2|bzmpop 0 2 Z Z max|zremrangebyrank Z # 2|zremrangebyscore Z (# 1
zremrangebylex Z [m1 [m1|geoadd Z # # @|zunionstore {a}out 2 Z Z|sort L alpha store {a}out
xadd X * f @|xadd X maxlen 90 * f @|xtrim X maxlen ~ 50|xdel X 1-#|xack X g 1-#|xsetid X 9999-#
xreadgroup group g @ count 2 streams X X > >|xreadgroup group g @ streams X 0|xclaim X g @ 20 1-#
xautoclaim X g @ 10 0 count 2|xgroup createconsumer X g @|xgroup setid X g 1-#
pexpire H 9000|persist H|pexpire L 9000|hset L @ @|blpop {a}none 0
eval return(redis.call('rpoplpush',KEYS[1],KEYS[2])) 2 L L|eval redis.call('spop',KEYS[1]) 1 S
""".replace("\n", "|")
    .strip("|")
    .split("|")
)
COPIED = ["del H", "rename L L", "pexpire S 3", "sunionstore S S S", "copy Z Z replace", "move H 1"]


@pytest.fixture
def groups(moving, monkeypatch):
    for group in moving:
        group.store.agree(Agreement(5))
    moving[0].router.touched = edits.EditRecorder()
    moving[0].store.data.pack(-1)  # these values stand for large ones, which are never packed
    monkeypatch.setattr(thresholds, "moved_elements_max", 50)
    monkeypatch.setattr(chunks, "SMALL_BYTES", 0)
    monkeypatch.setattr(thresholds, "move_piece_elements", 30)
    return moving


def send(source, target, is_frozen=False):
    """Send one chunk, and return its size, or 0 once there is nothing left."""
    editor, chunk = source.router.touched, source.changes()
    is_last = not editor and editor.queue.is_empty
    target.log("put", "g0", 1, target.state.incoming.chunks, chunk, is_frozen and is_last)
    return 0 if is_last else len(encode(chunk))


def finish(source, target):
    source.log("freeze", 1)
    source.router.touched.freeze(list(source.store.databases.selectable()))
    while send(source, target, is_frozen=True):
        pass


def contents(group, ahead_ms=0):
    found = {}
    for store in group.store.databases.selectable():
        for key in filter(lambda key: key.startswith("{a}"), store.live_keys()):
            code, plain = freeze(store.find(key))
            if code == STREAM:
                shift_times(plain, ahead_ms)
            found[store.number, key] = (
                code,
                plain,
                edits.shifted(store.deadlines.get(key), ahead_ms),
            )
    return found


def fill(source):
    for number in range(2):
        source.run(f"xgroup create {{a}}X{number} g 0 mkstream")
        for at in range(120):
            for line in ("append T @", "pfadd P @", "hset H @ 1", "rpush L @", "sadd S @",
                         f"zadd Z {at} @", f"xadd X 1-{at} f @"):  # fmt: skip
                name, key, rest = line.replace("@", f"m{at}").split(" ", 2)
                source.run(f"{name} {{a}}{key}{number} {rest}")


def write(source, rng, lines):
    def filled(word):
        if len(word) == 1 and word.isupper():
            return f"{{a}}{word}{rng.randrange(2)}"
        return word.replace("@", f"m{rng.randrange(150)}").replace("#", str(rng.randrange(9)))

    source.store.begin(source.store.now_ms + rng.randrange(3))
    try:
        source.run(" ".join(map(filled, rng.choice(lines).split())))
    except RaftException as error:
        assert "arguments" not in str(error) and "syntax" not in str(error)


@pytest.mark.parametrize("seed", range(4))
def test_keys_arrive_as_they_are_whatever_is_written_meanwhile(groups, monkeypatch, seed):
    """The oracle is the source. Once the move is finished, the target must hold the same data, with
    deadlines shifted to its own clock."""
    (source, target), rng = groups, Random(seed)
    monkeypatch.setattr(chunks, "CHUNK_ITEMS", (3, 1000)[seed % 2])
    monkeypatch.setattr(edits, "PIECE_BYTES", (100, 10_000)[seed // 2])
    fill(source)
    source.router.touched.round_ended()
    for _ in range(800):
        write(source, rng, COPIED if rng.random() < 0.01 else EDITED)
        if rng.random() < 0.4:
            send(source, target)
    finish(source, target)
    assert contents(target) == contents(source, AHEAD_MS)


def test_a_key_is_copied_once_however_it_is_edited(groups):
    (source, target), rng = groups, Random(1)
    assert {line.split()[0] for line in EDITED} >= {
        name for name, one in SPECS.items() if one.grouping.repeatable
    }
    fill(source)
    source.router.touched.round_ended()
    while send(source, target):
        pass
    for line in EDITED:
        write(source, rng, [line])
        assert set(source.router.touched.keys) <= {"{a}none", "{a}out"}, line
    finish(source, target)
    assert contents(target) == contents(source, AHEAD_MS)


@pytest.mark.parametrize("count", [10, 60], ids=["whole", "in pieces"])
def test_binary_values_move_and_stay_raw(groups, count):
    source, target = groups
    source.store.agree(Agreement(LEVEL))  # its scripts pass raw words
    value = "string.rep(string.char(255),3000)"
    calls = {"L": "'rpush',KEYS[1]", "H": "'hset',KEYS[1],ARGV[1]", "X": "'xadd',KEYS[1],'*','f'"}

    def add(number):
        for key, call in calls.items():
            source.run(f"eval redis.call({call},{value}) 1 {{a}}{key} {number}")

    for number in range(count):
        add(number)
    source.router.touched.round_ended()
    while send(source, target):
        pass
    add(count)
    source.run("lmove {a}L {a}L left right")
    assert not source.router.touched.keys, "no key has to be copied again"
    finish(source, target)
    assert contents(target) == contents(source, AHEAD_MS)
    for group in groups:
        assert type(group.store.find("{a}L")[0]) is type(group.store.find("{a}H")["0"]) is RawText


def test_a_copy_outlives_its_deadline_while_the_extension_is_on_its_way(groups):
    source, target = groups
    fill(source)
    source.run("pexpire {a}H0 10")
    while send(source, target):
        pass
    source.run("pexpire {a}H0 5000")
    target.store.begin(target.store.now_ms + 1000)
    finish(source, target)
    assert (target.run("hlen {a}H0"), target.run("pttl {a}H0")) == (120, 4000)


def test_a_field_outlives_its_deadline_while_the_extension_is_on_its_way(groups):
    source, target = groups
    fill(source)
    source.run("hset {a}H0 kept 1 dated 2")
    source.run("hpexpire {a}H0 10 fields 1 kept")
    source.run("hpexpireat {a}H0 4000000000000 fields 1 dated")
    while send(source, target):
        pass
    source.run("hincrby {a}H0 kept 1")
    source.run("hpexpire {a}H0 5000 fields 1 kept")
    target.store.begin(target.store.now_ms + 1000)
    finish(source, target)
    assert (target.run("hget {a}H0 kept"), target.run("hpttl {a}H0 fields 1 kept")) == ("2", [4000])
    assert target.run("hpexpiretime {a}H0 fields 1 dated") == [4000000000000]
    target.store.begin(target.store.now_ms + 4000)
    assert "kept" not in target.store.data["{a}H0"]


FIELDS = (
    """
hsetex H px #1 fields 2 @ # @ #|hpexpire H #0# fields 2 @ @|hpersist H fields 1 @|hset H @ #
hgetex H px 900 fields 1 @|hgetdel H fields 1 @|hincrby H @ 1|hdel H @|hsetnx H @ #
hpexpireat H 4000000000000 fields 1 @|hpexpire H 5# GT fields 1 @|pexpire H 90000
""".replace("\n", "|")
    .strip("|")
    .split("|")
)


@pytest.mark.parametrize("seed", range(6))
def test_a_hash_with_lifetimes_is_copied_once_and_arrives_as_it_is(groups, monkeypatch, seed):
    """The oracle is the source. The target must end with the same fields, and with their deadlines
    shifted to its own clock."""
    (source, target), rng = groups, Random(seed)
    monkeypatch.setattr(chunks, "CHUNK_ITEMS", (3, 1000)[seed % 2])
    fill(source)
    source.run("hpexpire {a}H0 100 fields 120 " + " ".join(f"m{at}" for at in range(120)))
    source.run("hset {a}H0 lasting 1")
    while source.router.touched.keys:
        send(source, target)
    for _ in range(600):
        write(source, rng, FIELDS)
        assert set(source.router.touched.keys) <= {"a"}
        target.store.begin(source.store.now_ms + AHEAD_MS)
        if rng.random() < 0.03:  # by now, fields whose lifetime was extended are gone in the copy
            send(source, target)
    finish(source, target)
    for key in ("{a}H0", "{a}H1"):
        sent, arrived = source.store.find(key), target.store.find(key)
        assert arrived == sent
        ends = [edits.shifted(sent.deadline(field), AHEAD_MS) for field in sent]
        assert [arrived.deadline(field) for field in sent] == ends


def test_a_hash_returns_after_all_fields_of_its_copy_have_expired(groups):
    source, target = groups
    source.run("hsetex {a}h px 10 fields 60 " + " ".join(f"m{at} 1" for at in range(60)))
    while send(source, target):
        pass
    source.run("hpexpire {a}h 5000 fields 1 m7")
    source.store.begin(source.store.now_ms + 20)
    target.store.begin(target.store.now_ms + 20)
    assert not target.store.has("{a}h")
    finish(source, target)
    assert (target.run("hkeys {a}h"), target.run("hpttl {a}h fields 1 m7")) == (["m7"], [4980])


def test_a_key_that_expires_during_the_freeze_does_not_live_on(groups):
    source, target = groups
    fill(source)
    source.run("pexpire {a}H0 10")
    while send(source, target):
        pass
    source.log("freeze", 1)
    source.store.begin(source.store.now_ms + 20)
    source.router.touched.freeze([source.store])
    send(source, target, is_frozen=True)
    assert target.run("exists {a}H0 {a}H1") == 1


def test_a_value_that_fits_into_no_entry_moves_in_parts(groups, monkeypatch):
    source, target = groups
    monkeypatch.setattr(chunks, "MOVED_KEY_BYTES_MAX", 600_000)
    for line in ("set {a}text ", "rpush {a}list x "):
        source.run(line + "y" * 2_000_000)
    assert max(iter(lambda: send(source, target), 0)) < 600_000
    finish(source, target)
    assert contents(target) == contents(source)
    assert list(target.store.databases.enter(STORE).data) == [KEY]


def store(group, key, value):
    """Store a value as a handler does."""
    group.store.agree(Agreement(LEVEL))
    group.store.load_thawed(key, value, None)
    group.router.touched.touch(key)


UNPACKABLE = {"long number": 2**100, "half an emoji": "so good \ud83d", "decimal": Decimal("1.5")}


@pytest.mark.parametrize("element", UNPACKABLE.values(), ids=UNPACKABLE)
@pytest.mark.parametrize(
    ("kind", "line"), [(RedisList, "lmove {a}from {a}to left right"), (RedisSet, "spop {a}from 60")]
)
def test_a_write_that_cannot_be_packed_succeeds_and_its_keys_are_copied_again(
    groups, element, kind, line
):
    source, target = groups
    store(source, "{a}from", kind([element, *map(str, range(60))]))
    store(source, "{a}to", kind(map(str, range(60))))
    while send(source, target):
        pass
    source.run(line)
    finish(source, target)
    assert contents(target) == contents(source)


def test_a_field_that_cannot_be_packed_may_expire_during_the_move(groups):
    source, target = groups
    fields = [part for at in range(60) for part in (str(at), "kept", 10**9)]
    store(source, "{a}hash", ExpiringHash.of_flat([2**100, "gone", 1010, *fields]))
    while send(source, target):
        pass
    source.store.begin(1020)
    finish(source, target)
    assert list(target.store.find("{a}hash")) == [*map(str, range(60))]


def test_large_items_behind_small_ones_move_in_small_pieces(groups, monkeypatch):
    source, target = groups
    monkeypatch.setattr(edits, "PIECE_BYTES", 10_000)
    names = {f"name{at}": "" for at in range(40)}
    store(source, "{a}album", names | {f"picture{at}": "x" * 9000 for at in range(40)})
    verbs = set()
    while source.router.touched or not source.router.touched.queue.is_empty:
        chunk = source.changes()
        verbs |= {edits.unpackb(edit)[0] for edit in chunk.edits}
        target.log("put", "g0", 1, target.state.incoming.chunks, chunk, False)
    finish(source, target)
    assert verbs == {"add"}, "no piece was so large that it had to travel in parts"
    assert contents(target) == contents(source)


PICTURES = RECORD_BYTES_MAX // MIB + 1
OVERSIZED = {
    "behind a small item": lambda big: {"title": "", **dict.fromkeys(range(PICTURES), big * 2)},
    "inside one item": lambda big: {"album": [big] * PICTURES},
    "in no collection": lambda big: (big,) * PICTURES,
}


@pytest.mark.long
@pytest.mark.parametrize("make", OVERSIZED.values(), ids=OVERSIZED)
def test_a_value_moves_although_no_log_entry_could_hold_it(groups, monkeypatch, make):
    source, target = groups
    monkeypatch.setattr(thresholds, "moved_elements_max", 1000)
    store(source, "{a}value", value := make("x" * MIB))
    finish(source, target)
    is_same = target.store.data["{a}value"] == value  # pytest would print both
    assert is_same


@pytest.mark.parametrize("value", [{1}, RedisList([*"x" * 60, {1}])], ids=["whole", "in pieces"])
def test_a_value_that_cannot_be_stored_is_named(groups, value):
    source, target = groups
    store(source, "{a}faulty", value)
    with pytest.raises(CommandError, match=r"key '\{a\}faulty' cannot be copied.*type set"):
        finish(source, target)


def test_a_failed_attempt_leaves_no_parts(groups):
    source, target = groups
    source.run("set {a}text " + "y" * 2_000_000)
    send(source, target)
    assert len(target.store.databases.enter(STORE).data) > 1
    target.log("settle", "g0", 1, "")
    assert list(target.store.databases.enter(STORE).data) == [KEY]


def test_groups_below_the_level_get_whole_keys(groups):
    source, _ = groups
    source.router.touched = DirtyKeys()
    fill(source)
    chunk = source.changes()
    assert len(chunk.keys) == 14 and not chunk.edits
