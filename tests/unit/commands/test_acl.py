"""Users and their rules, compared with redis-server: ACL replies and permissions."""

import random
from collections.abc import Iterator
from typing import Any

import pytest
import redis

from pyraft_fast import Machine, read, write
from pyraft_fast._base.limits import USER_CHARS_MAX
from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.plans import plan_of
from pyraft_fast._commands.acl.user import User, hash_of
from pyraft_fast._commands.acl.users import STORE, users_of
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.store import Store
from pyraft_fast.errors import RaftException
from pyraft_fast.machines._machines import Machines
from tests.support.peers import REDIS_7, VALKEY, require_version
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode, shown
from tests.unit.commands.redis_versions import reworded

RULES = (
    """
on off nopass resetpass >a >b <a <b HASH !HASH #12 !12 reset sanitize-payload
skip-sanitize-payload clearselectors bad ~a* ~* ~[ab]? %R~r* %W~w* %RW~a* %rw~x %Q~a %~a %R~a*
%W~a* allkeys resetkeys &a* &* &b allchannels resetchannels +@all -@all +@read -@write +@write
-@dangerous +@admin +@nosuch -@x +get -get +set -SET +config -config +config|get -config|get
+Client|ID +config|nosuch -config|nosuch +select|0 -select|0 +get|a1 +config|get|x +get| +nosuch
-nosuch|x + - +@ allcommands nocommands +@string -@string +@pubsub +@keyspace +@scripting
+@sortedset +@connection -@fast +@blocking (+@write &c) () (on) (~a
""".replace("HASH", f"#{hash_of('c')}")
    .replace("!#", "!")
    .split()
)
RULES += ["", "~a b", "&a b", "(+get ~a*)", "(+@read %R~b*)", "(+@all ~x)"]
KEYS = ["a1", "b2", "r3", "w4", "x", "*", "ax"]


# Commands to try, including every form with keys in unusual places. K is one of KEYS.
TRIED = """
get K; set K 1; set K 1 GET; mget K K; exists K; mset K 1 K 2; config get x; config set a b
client id; client kill x; select 0; select 1; ping; sort K by store store K; sort_ro K
zunionstore K 2 K K; georadius K 1 1 1 m store K; georadiusbymember K store 1 m storedist K
xadd K * a b; xinfo stream K; xread count 1 streams K K 0 0; xreadgroup group g c streams K >
xgroup create K g 0; object encoding K; object help; eval 1 1 K; eval_ro 1 1 K; memory usage K
publish K 1; subscribe K K; psubscribe a*; psubscribe *; psubscribe K; unsubscribe K; spublish K 1
copy K K; rename K K; lmove K K left left; blpop K K 0; bitop not K K; bitfield K get u8 0
bitfield K set u8 0 1; watch K; pfmerge K K; pfcount K; auth x; hello; keys *; dbsize; acl list
acl whoami; flushall; multi; lcs K K; smove K K m; zrangestore K K 0 1; zinter 1 K; sintercard 1 K
function list; blmpop 0 1 K left; lmpop 1 K left; geosearchstore K K x; xautoclaim K g c 0 0
nosuch; get; incr K; strlen K; move K 1; script exists x; command count; debug sleep 0; swapdb 0 1
xreadgroup group streams streams streams K K > >;
xread block 1 count 1 streams K 0; sort K limit 0 1 get # store K; sort K by K get store store K
unlink K; quit; time; info; role; lastsave; getex K; touch K; append K x; setrange K 0 x
""".replace("\n", ";").split(";")


def tried(rng: random.Random) -> list[str]:
    line = rng.choice([line for line in TRIED if line.strip()])
    return [rng.choice(KEYS) if word == "K" else word for word in line.split()]


def answer(client: Any, *words: str) -> Any:
    try:
        return client.execute_command(*words)
    except redis.RedisError as error:
        return str(error)


def plain(value: Any) -> Any:
    """A reply in its RESP2 shape, as text. Errors lose their first word."""
    if isinstance(value, RaftException):
        return str(value)
    if isinstance(value, dict):
        return [plain(one) for pair in value.items() for one in pair]
    if isinstance(value, (str, int, type(None))):
        return value
    return [plain(one) for one in value]


def new_node() -> FakeNode:
    node = FakeNode()
    node.store.agree(Agreement(LEVEL))
    return node


@pytest.fixture
def node() -> FakeNode:
    return new_node()


@pytest.fixture(scope="module")
def their(redis_client: Any) -> Iterator[Any]:
    pool = redis_client.connection_pool.connection_kwargs
    client = redis.Redis(pool["host"], pool["port"], protocol=2, decode_responses=True)
    client.response_callbacks = {"INFO": client.response_callbacks["INFO"]}
    yield client
    for name in ("u", "copy"):
        client.execute_command("acl", "deluser", name)
    client.close()


def without_commands(user: Any) -> Any:
    """Drop the command rules, which Redis 7.0 lists in its own order."""
    if isinstance(user, list):
        return [without_commands(one) for at, one in enumerate(user) if user[at - 1] != "commands"]
    return user


def is_plain(node: FakeNode, words: list[str]) -> bool:
    """Whether the fast permission check allows the command."""
    found = Catalogue(node.worker.table).look_up(words[0])
    user = users_of(node.store).find("u")
    plan = None if found is None or user is None else plan_of(user, found, 1, 9)
    return plan is not None and plan.allows(words)


@pytest.mark.parametrize("seed", sample(2, range(40)))
def test_rules_mean_what_they_mean_to_redis(seed: int, their: Any) -> None:
    """A real Redis gets the same random rules, and must allow and refuse the same commands. It must
    also build an equal user from the rules that we store."""
    require_version(their, "Redis 7.0", because="later ones flag every user with sanitize-payload")
    rng, node = random.Random(seed), new_node()
    answer(their, "acl", "deluser", "u")
    for step in range(60):
        rules = [rng.choice(RULES) for _ in range(rng.randint(1, 4))]
        if sum(rule.startswith("(") and rule[-1] != ")" for rule in rules) > 1:
            continue  # Redis forgets the first of them
        words = ["acl", "setuser", "u", *rules]
        assert plain(node.ask(*words)) == answer(their, *words), (step, rules)
        one, other = (plain(node.ask("acl", "getuser", "u")), answer(their, "acl", "getuser", "u"))
        assert without_commands(one) == without_commands(other), (step, rules)
        for _ in range(12):
            words = ["acl", "dryrun", "u", *tried(rng)]
            said = plain(node.ask(*words))
            assert said == reworded(words, answer(their, *words)), (one, words)
            if is_plain(node, words[3:]):
                assert said == "OK" or said.startswith("wrong number"), (one, words)
    copy = User("copy", users_of(node.store).find("u").encode())
    assert copy.encode() == users_of(node.store).find("u").encode()
    answer(their, "acl", "deluser", "copy")
    rules = copy.encode().split("\n")  # Redis builds the same user from these
    assert answer(their, "acl", "setuser", "copy", *rules) == "OK"
    made = [answer(their, "acl", "getuser", name) for name in ("u", "copy")]
    assert made[0][4:] == made[1][4:]


ASKED = """
acl; acl nosuch; acl cat; acl cat nosuch; acl cat a b; acl genpass 0; acl genpass x
acl genpass 4097; acl genpass 1 2; acl save; acl load; acl help; acl whoami; acl whoami x
acl setuser; acl getuser; acl getuser nobody; acl deluser; acl deluser nobody; acl list x
acl deluser default; acl users; acl dryrun u; acl dryrun nobody get x; acl log x; acl log -1
acl log 1 2; acl log reset; acl save x; acl dryrun default config; acl dryrun default get
"""


@pytest.mark.parametrize("line", ASKED.strip().replace("\n", "; ").split("; "))
def test_acl_subcommands_answer_as_in_redis(line: str, their: Any, node: FakeNode) -> None:
    if line in ("acl cat", "acl help", "acl load", "acl save"):
        require_version(their, "Redis 7.0", because="later ones have other texts")
    for name in ("u", "copy"):
        answer(their, "acl", "deluser", name)
    words = line.split()
    assert plain(node.ask(*words)) == answer(their, *words)


def test_generated_passwords_have_as_many_digits_as_asked_for(node: FakeNode) -> None:
    assert [len(node.run("acl", "genpass", *bits)) for bits in ((), ("5",), ("4096",))] == [
        64,
        2,
        1024,
    ]
    assert node.run("acl", "genpass") != node.run("acl", "genpass")


def test_commands_are_in_the_categories_of_redis(their: Any, node: FakeNode) -> None:
    require_version(
        their, "Redis 7.0", because="later ones have more subcommands, and a blocking WAIT"
    )
    theirs = {one[0]: set(one[6]) for one in answer(their, "command")}
    ours = {one[0]: set(one[6]) for one in shown(node.run("command"))}
    both = theirs.keys() & ours.keys()
    assert len(both) > 200
    assert {name: ours[name] for name in both} == {name: theirs[name] for name in both}
    for category in answer(their, "acl", "cat"):
        known = {one.name for one in Catalogue(node.worker.table).all()}
        both = {name for name in known if name.split("|")[0] in theirs} - ONLY_HERE
        listed = set(answer(their, "acl", "cat", category))
        assert set(node.run("acl", "cat", category)) & both == listed & known


def test_commands_need_the_rights_to_keys_that_they_need_in_redis(their: Any) -> None:
    require_version(their, *REDIS_7, "Redis 8.0", because="others differ on DELEX or HGETEX")
    by_option = {"set", "sort", "sort_ro", "georadius", "georadiusbymember"}
    theirs, mine = {}, {}
    for name, *_, specs, _ in answer(their, "command"):
        if specs and name in SPECS and name not in by_option and SPECS[name].docs.group != "pubsub":
            flags = [set(one[one.index("flags") + 1]) for one in specs]
            theirs[name] = tuple(
                "R" * ("access" in said) + "W" * bool(said & {"insert", "delete", "update"})
                for said in flags
            )
            mine[name] = SPECS[name].accesses
    assert len(theirs) > 150
    assert mine == theirs


ONLY_HERE = {"client|consistency", "client|no-touch", "client|setinfo", "cluster|ungroup"}
ONLY_HERE |= {"cluster|cancelslotmigrations", "cluster|getslotmigrations", "cluster|migrateslots"}


def test_every_subcommand_has_categories(their: Any) -> None:
    with_others = {
        name.partition("|")[0] for name in answer(their, "acl", "cat", "slow") if "|" in name
    }
    assert all(SPECS[name].subcommands for name in with_others & SPECS.keys())


def test_commands_of_a_program_have_categories_and_need_all_keys_where_none_are_known(
    node: FakeNode,
) -> None:
    def swap(node: Any, words: Any) -> None:
        """`SWAP key other`: exchanges two."""

    node.worker.handler.update(swap=[swap, "we", 2, 2], look=[lambda node, words: 1, "r", 0, 1])
    assert node.run("acl", "cat")[-1] == "custom"
    assert node.run("acl", "cat", "custom") == ["look", "swap"]
    assert "swap" in node.run("acl", "cat", "write") and "look" in node.run("acl", "cat", "read")
    node.run("acl", "setuser", "u", "+@custom", "~a*")
    assert node.run("acl", "dryrun", "u", "swap", "a", "b") == "OK"
    assert "'b' key" in node.run("acl", "dryrun", "u", "swap", "b", "a")
    assert "key" in node.run("acl", "dryrun", "u", "look")
    node.run("acl", "setuser", "u", "~*")
    assert node.run("acl", "dryrun", "u", "look") == "OK"


def test_a_consumer_may_be_called_like_an_option(node: FakeNode) -> None:
    """Redis mistakes the consumer's name for a key here."""
    node.run("acl", "setuser", "u", "+xreadgroup", "~streams")
    words = ["xreadgroup", "count", "1", "group", "g", "streams", "streams", "secret", ">"]
    assert "'secret' key" in node.run("acl", "dryrun", "u", *words)


def test_a_selector_without_an_end_is_refused(node: FakeNode) -> None:
    error = str(node.ask("acl", "setuser", "u", "(+get", "~x", "(+set", "~y)"))
    assert error == "Unmatched parenthesis in acl selector starting at '(+get'."


def test_a_machine_is_a_category_and_a_key(node: FakeNode) -> None:
    class Orders(Machine):
        items: dict[str, str]

        @write
        def add(self, key: str, item: str) -> None:
            self.items[key] = item

        @read
        def get(self, key: str) -> str | None:
            return self.items.get(key)

    Machines(node).add(Orders)
    assert node.run("acl", "cat", "orders") == ["orders.add", "orders.get"]
    tries = {"orders.add a b": "+@orders ~orders", "orders.get a": "+@orders %R~orders"}
    for line, rules in tries.items():
        node.run("acl", "setuser", "u", "reset", "+@orders", "~a*")
        assert "'orders' key" in node.run("acl", "dryrun", "u", *line.split())
        node.run("acl", "setuser", "u", "reset", *rules.split())
        assert node.run("acl", "dryrun", "u", *line.split()) == "OK"
    assert "'orders' key" in node.run("acl", "dryrun", "u", "orders.add", "a", "b")


def test_users_are_in_snapshots_and_no_password_is(node: FakeNode) -> None:
    node.run("acl", "setuser", "u", "on", ">secret", "~a*", "+@read", "(+set ~b)")
    other = Store()
    store = other
    for key, code, value, deadline in node.store.dump_items():
        assert "secret" not in f"{key}{value}"
        if code == 14 or key == STORE:
            store = other.databases.load(key, value)
        else:
            store.load_item(key, code, value, deadline)
    users_of(other).refresh()
    assert users_of(other).known["u"].encode() == users_of(node.store).known["u"].encode()
    assert users_of(other).check("u", "secret").name == "u"
    other.clear()
    users_of(other).refresh()
    assert list(users_of(other).known) == ["default"]


def test_users_are_bounded(node: FakeNode) -> None:
    long = "~" + "k" * USER_CHARS_MAX
    assert "at most 65,536 characters" in str(node.ask("acl", "setuser", "u", long))
    assert node.run("acl", "users") == ["default"]


def test_rules_may_name_every_command_of_redis(their: Any, node: FakeNode) -> None:
    require_version(their, *REDIS_7, "Redis 8.0", *VALKEY, because="others have more commands")
    for name in answer(their, "command", "list"):
        assert node.run("acl", "setuser", "u", "reset", f"+{name}", f"-{name}") == "OK"
    assert node.run("acl", "setuser", "u", "+@all", "-JSON.SET", "-@search", "-migrate") == "OK"
    assert node.run("acl", "getuser", "u")["commands"] == "+@all -json.set -@search -migrate"
    for typo in ("-flushal", "-@dangerus", "-config|sett", "-json.a b"):
        assert "Unknown command" in str(node.ask("acl", "setuser", "u", typo))


def test_the_size_of_all_users_follows_every_change(node: FakeNode, monkeypatch) -> None:
    monkeypatch.setattr("pyraft_fast._commands.acl.users.USERS_CHARS_MAX", 2500)
    long = "~" + "k" * 1000
    for name in "abab":
        assert node.ask("acl", "setuser", name, long) == "OK"
    assert "at most" in str(node.ask("acl", "setuser", "c", long))
    node.run("acl", "deluser", "a")
    assert node.ask("acl", "setuser", "c", long) == "OK"
    node.store.databases.clear()
    users_of(node.store).refresh()
    assert node.ask("acl", "setuser", "d", long) == "OK"


def test_command_info_has_the_flags_and_key_specs_of_redis(their: Any, node: FakeNode) -> None:
    require_version(their, "Redis 7.0", "Redis 7.2", because="later ones flag WAIT as blocking")
    compared = {"write", "readonly", "denyoom", "admin", "pubsub", "blocking", "fast", "no_auth"}
    compared |= {"movablekeys", "no_mandatory_keys"}
    # Options decide how these use their keys, and our PFCOUNT writes no cache.
    special = {"set", "bitfield", "sort", "sort_ro", "georadius", "georadiusbymember", "pfcount"}

    def essence(entry: Any) -> Any:
        is_plain = entry[0] not in special and not entry[9] and "pubsub" not in entry[2]
        arity = -1 if entry[1] == 1 else entry[1]  # handler tables cannot say "no arguments"
        arity = -3 if entry[0] in ("zrank", "zrevrank") else arity  # since Redis 7.2
        return arity, compared & set(entry[2]), [spec[-6:] for spec in entry[8] if is_plain]

    theirs = {one[0]: essence(one) for one in answer(their, "command") if one[0] in SPECS}
    assert {one[0]: essence(one) for one in plain(node.run("command", "info", *theirs))} == theirs
    assert node.run("command", "info", "memory|usage")[0][1:6] == [-3, ["readonly"], 2, 2, 1]


@pytest.mark.parametrize(
    "line",
    [
        "set a 1", "set a 1 get", "mset a 1 b 2", "lmove a b left left", "rename a b", "del a b",
        "sort a store b", "zunionstore a 2 b c", "eval x 1 a", "eval x 0", "memory usage a",
        "xread streams a b 0 0", "georadius a 1 1 1 m store b", "bitfield a get u8 0", "ping x",
        "nosuch a", "get a b", "get", "zunion 3 a",
    ],
)  # fmt: skip
def test_keys_and_their_flags_are_those_of_redis(line: str, their: Any, node: FakeNode) -> None:
    for subcommand in ("getkeys", "getkeysandflags"):
        words = ["command", subcommand, *line.split()]
        assert plain(node.ask(*words)) == reworded(words, answer(their, *words))
