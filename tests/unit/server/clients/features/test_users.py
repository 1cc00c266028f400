"""Users on a node's client port: their permissions, and what happens to their connections."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._native import _entry
from tests import ROOT
from tests.unit.server.fake import Client, FakeNode, eventually, running, service

PAGE = ROOT / "docs" / "security.md"
OPEN: list[Client] = []
KEY = "-NOPERM No permissions to access a key"
CHANNEL = "-NOPERM No permissions to access a channel"


def refused(name: str, user: str = "app") -> str:
    return f"-NOPERM User {user} has no permissions to run the '{name}' command"


@pytest.fixture(autouse=True)
def closed() -> Iterator[None]:
    yield
    while OPEN:
        OPEN.pop().close()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeNode]:
    with running(tmp_path, digests="all") as node:
        yield node


def client_of(node: FakeNode, *lines: str) -> Client:
    """A client that has sent these lines."""
    OPEN.append(node.client())
    for line in lines:
        assert not str(OPEN[-1].ask(line)).startswith("-"), line
    return OPEN[-1]


def user_of(node: FakeNode, rules: str, name: str = "app") -> Client:
    """A client that is logged in as a user with these rules."""
    client_of(node, f"ACL SETUSER {name} on >pw {rules}")
    return client_of(node, f"AUTH {name} pw")


def test_a_user_does_what_rules_allow_and_nothing_else(node: FakeNode) -> None:
    app = user_of(node, "~app:* &news +@read +@write +publish +subscribe -flushall")
    asked = {
        "SET app:1 1": "OK", "GET app:1": "1", "GET x": KEY, "SET x 1": KEY, "MGET app:1 x": KEY,
        "PING": refused("ping"), "FLUSHALL": refused("flushall"), "SHUTDOWN": refused("shutdown"),
        "CONFIG GET x": refused("config|get"), "ACL WHOAMI": refused("acl|whoami"),
        "PUBLISH news 1": 0, "PUBLISH other 1": CHANNEL, "SUBSCRIBE other": CHANNEL,
        "RAFT INFO": refused("raft|info"),
        "GET": "-ERR wrong number of arguments for 'get' command",
        "NONE app:1": "-ERR unknown command 'NONE', with args beginning with: 'app:1' ",
        "SORT app:none BY w*": "-ERR BY option of SORT denied due to insufficient ACL permissions.",
        "GEORADIUS app:1 1 1 1 m STORE x": KEY, "RENAME app:1 x": KEY, "TGET app:1": KEY,
        "GETDUMP": KEY, "OBJECT ENCODING x": KEY,
    }  # fmt: skip
    assert {line: app.ask(line) for line in asked} == asked
    assert app.ask(*asked) == list(asked.values()), "in a pipeline, too"
    assert client_of(node).ask("GET x") is None
    line = client_of(node).ask("CLIENT LIST").splitlines()[1]
    assert " user=app " in line


def test_an_unrestricted_user_is_not_checked(node: FakeNode) -> None:
    user_of(node, "~* &* +@all", "admin")
    user_of(node, "~* &* +@all -get", "other")
    clients = node.in_loop(lambda: list(service(node).front.clients.values()))
    permits = {one.caller.user.name: one.caller.is_restricted or None for one in clients}
    assert permits["default"] is permits["admin"] is None
    assert permits["other"] is not None


def test_the_log_and_its_snapshots_have_no_password(node: FakeNode) -> None:
    client = client_of(node, "ACL SETUSER app on >pa55word", "ACL SETUSER app <pa55word >pa55word")
    held = b"".join(node.log.records) + repr(list(node.store.dump_items())).encode()
    assert b"app" in held and b"pa55word" not in held
    assert "pa55word" in client.ask("ACL SETUSER app >pa55word <no!pa55word"), "only who sent it"


def test_a_script_of_a_transaction_has_the_rules_that_are_in_force_at_its_end(
    node: FakeNode,
) -> None:
    """This holds even if the user had all permissions when the script was sent."""
    app, admin = user_of(node, "~* &* +@all"), client_of(node, "SET x secret", "SET app:1 mine")
    script = "EVAL \"return redis.pcall('get', ARGV[1])\" 0 "
    for select in ("SELECT 0", "SELECT 3"):
        client_of(node, "ACL SETUSER app allkeys")
        assert app.ask("MULTI", select, script + "x", script + "app:1")[-1] == "QUEUED"
        admin.ask("ACL SETUSER app resetkeys ~app:*")
        told, mine = app.ask("EXEC")[1:]
        assert "No permissions to access a key" in str(told)
        assert mine == ("mine" if select == "SELECT 0" else None)


def test_changed_rules_apply_at_once_and_deleted_users_are_disconnected(node: FakeNode) -> None:
    app, admin = user_of(node, "~* +@all"), client_of(node)
    assert app.ask("SET k 1") == "OK"
    assert admin.ask("ACL SETUSER app -set") == "OK"
    assert app.ask("SET k 1", "GET k") == [refused("set"), "1"]
    assert admin.ask("ACL SETUSER app +set off resetpass") == "OK"
    assert app.ask("SET k 1") == "OK", "who is in stays, as in Redis"
    app.send("BLPOP list 0")
    other = client_of(node)
    assert other.ask("AUTH app pw").startswith("-WRONGPASS")
    assert admin.ask("ACL DELUSER app nobody") == 1
    assert app.ended()
    assert admin.ask("ACL SETUSER me on nopass ~* +@all", "AUTH me x", "ACL DELUSER me") == [
        "OK",
        "OK",
        1,
    ]
    assert admin.ended()


def test_blocked_clients_and_subscribers_lose_revoked_permissions(node: FakeNode) -> None:
    waiting, admin = user_of(node, "~* &* +@all"), client_of(node)
    listening = client_of(node, "AUTH app pw", "SUBSCRIBE a")
    staying = client_of(node, "AUTH app pw", "SUBSCRIBE b")
    waiting.send("BLPOP list 0")
    eventually(lambda: len(service(node).waits.waiters))
    assert admin.ask("ACL SETUSER app resetkeys ~other resetchannels &b") == "OK"
    assert waiting.reply() == KEY
    assert listening.ended()
    assert admin.ask("PUBLISH b 1") == 1
    assert staying.reply() == ["message", "b", "1"]


def test_transactions_are_checked_when_queued_and_at_exec(node: FakeNode) -> None:
    app, admin = user_of(node, "~app:* +@all"), client_of(node)
    assert app.ask("MULTI", "SET app:1 1", "SET x 1", "EXEC") == [
        "OK",
        "QUEUED",
        KEY,
        "-EXECABORT Transaction discarded because of previous errors.",
    ]
    assert app.ask("MULTI", "SET app:1 1", "GET app:1", "INCR app:1") == [
        "OK",
        "QUEUED",
        "QUEUED",
        "QUEUED",
    ]
    assert admin.ask("ACL SETUSER app -set") == "OK"
    first, *rest = app.ask("EXEC")
    assert first.startswith("-NOPERM ACLs rules changed between")
    assert rest == [None, 1]
    assert app.ask("WATCH app:1", "MULTI", "INCR app:1", "EXEC") == ["OK", "OK", "QUEUED", [2]]
    assert app.ask("WATCH x") == KEY
    asked = app.ask("MULTI", "SORT app:none GET #", "GET app:1", "EXEC")[-1]
    assert asked == ["-ERR GET option of SORT denied due to insufficient ACL permissions.", "2"]
    assert admin.ask("ACL SETUSER app -exec") == "OK"
    assert app.ask("MULTI", "GET app:1", "EXEC", "GET app:1") == [
        "OK",
        "QUEUED",
        f"-EXECABORT Transaction discarded because of: {refused('exec')[1:]}",
        "2",
    ]


@pytest.mark.parametrize("call", ["EVAL", "EVAL_RO"])
def test_scripts_have_the_permissions_of_their_user(node: FakeNode, call: str) -> None:
    app = user_of(node, "~app:* +@all -del")

    def ask(code: str) -> Any:
        return app.ask(f'{call} "return {code}" 0')

    assert ask("redis.call('get','app:1')") is None
    assert "No permissions to access a key" in ask("redis.call('get','x')")
    assert ask("redis.pcall('del','app:1').err").endswith("no permissions to run the 'del' command")
    assert "-NOPERM" in app.ask(f'{call} "return 1" 1 x')
    assert app.ask("MULTI", f"{call} \"return redis.pcall('get','x').err\" 0", "EXEC")[2][
        0
    ].startswith("ERR ACL failure in script")
    assert client_of(node).ask("EVAL \"return redis.call('get','x')\" 0") is None, "others are free"
    entries = {tuple(one[3:10:2]) for one in client_of(node).ask("ACL LOG")}
    assert {("key", "lua", "x", "app"), ("command", "lua", "del", "app")} <= entries


def test_a_write_inside_raft_once_is_checked(node: FakeNode) -> None:
    app = user_of(node, "~app:* +set +eval +@connection")
    once = f"RAFT.ONCE s {{}} {app.ask('RAFT.CLOCK') + 1000} "
    assert app.ask(once.format(1) + "SET x 1") == KEY
    assert app.ask(once.format(1) + "INCR app:1") == refused("incr")
    assert app.ask(once.format(1) + "SET app:1 1") == "OK"
    script = "EVAL \"return redis.call('set','x','1')\" 0"
    assert "No permissions to access a key" in app.ask(once.format(2) + script)
    assert "'raft.once' is none" in app.ask("RAFT.ONCE s 1 9 " * 2000 + "SET x 1")
    assert app.ask("RAFT.AS default " + script) == refused("raft.as")
    assert client_of(node).ask("GET x") is None


def test_only_the_users_own_name_goes_with_a_script(node: FakeNode) -> None:
    """No command lets a user act as another user."""
    app = user_of(node, "~app:* +@all")
    script = "EVAL \"return redis.call('set','x','1')\" 0"
    assert app.ask("RAFT.AS default " + script) == refused("raft.as")
    assert app.ask("RAFT.ONCE s 1 9 RAFT.AS default " + script) == refused("raft.as")
    assert "No permissions to access a key" in app.ask("RAFT.AS app " + script)
    assert "carries no 'set'" in client_of(node).ask("RAFT.AS default SET x 1")


def test_the_default_user_may_be_restricted(node: FakeNode) -> None:
    before, admin = client_of(node), user_of(node, "~* &* +@all", "admin")
    assert admin.ask("ACL SETUSER default -@all +get") == "OK"
    assert before.ask("GET k", "SET k 1") == [None, refused("set", "default")]
    assert client_of(node).ask("SET k 1") == refused("set", "default")
    assert admin.ask("ACL SETUSER default off") == "OK"
    assert before.ask("GET k") is None
    late = client_of(node)
    assert late.ask("GET k", "ACL WHOAMI") == ["-NOAUTH Authentication required."] * 2
    assert admin.ask("ACL SETUSER default on", "RESET", "GET k") == ["OK", "RESET", None]
    assert late.ask("GET k") is None


def test_no_rule_changes_the_password_of_the_settings(tmp_path: Path) -> None:
    with running(tmp_path, password="own") as node:
        admin = client_of(node, "AUTH own")
        (before,) = admin.ask("ACL LIST")
        assert "nopass" not in before
        for rule in (">other", "<own", f"#{'0' * 64}", "nopass", "RESETPASS", "reset"):
            refusal = admin.ask(f"ACL SETUSER default -get {rule}")
            assert "comes from --requirepass" in refusal
        assert admin.ask("ACL LIST") == [before]
        assert admin.ask("ACL SETUSER other on >other", refusal.partition("send ")[2]) == ["OK"] * 2
        assert client_of(node).ask("AUTH own").startswith("-WRONGPASS")


def test_commands_pipelined_behind_auth_run_as_the_new_user(tmp_path: Path) -> None:
    with running(tmp_path, password="own") as node:
        admin = client_of(node, "AUTH own", "ACL SETUSER app on >pw ~app:* +get", "SET x 1")
        for line in ("AUTH app pw", "HELLO 2 AUTH app pw"):
            assert client_of(node).ask(line, "GET x", "SET x 1")[1:] == [KEY, refused("set")]
        assert admin.ask("AUTH app pw", "GET x", "AUTH own", "GET x") == ["OK", KEY, "OK", "1"]


def test_users_of_a_snapshot_count(node: FakeNode, tmp_path: Path) -> None:
    user_of(node, "~app:* +get")
    client_of(node).ask("CHECKPOINT")
    path, index, _ = node.log.snapshots[-1]
    log = type(node.log)()
    log.snapshot_path, log.snapshot_index = path, index
    log.records = [
        _entry.seal(_entry.KIND_NOOP, at, 1, 1, 0, 0, 0, 0, b"") for at in range(1, index + 1)
    ]
    with running(tmp_path / "other", log) as other:
        app = client_of(other, "AUTH app pw")
        assert app.ask("GET x", "GET app:1") == [KEY, None]


def test_acl_log_records_refusals(node: FakeNode) -> None:
    app, admin = user_of(node, "~app:* +get"), client_of(node)
    for _ in range(3):
        app.ask("GET x")
    app.ask("SET x 1")
    app.ask("AUTH app wrong")
    app.ask("HELLO 3 AUTH nobody wrong")
    shown = [dict(zip(one[::2], one[1::2], strict=True)) for one in admin.ask("ACL LOG")]
    assert [(one["reason"], one["object"], one["username"], one["count"]) for one in shown] == [
        ("auth", "hello", "nobody", 1),
        ("auth", "auth", "app", 1),
        ("command", "set", "app", 1),
        ("key", "x", "app", 3),
    ]
    assert " user=app " in shown[0]["client-info"]
    assert admin.ask("ACL LOG 1")[0][3] == "auth"
    assert admin.ask("ACL LOG RESET", "ACL LOG") == ["OK", []]


def test_a_program_manages_users_too(node: FakeNode) -> None:
    def ask(*words: str) -> Any:
        return node.engine.calls.submit(words).get(10)

    assert ask("acl", "setuser", "app", "on", ">pw", "+get", "~*") == "OK"
    assert ask("acl", "users") == ["app", "default"]
    assert client_of(node, "AUTH app pw").ask("SET k 1") == refused("set")
    assert ask("acl", "deluser", "app") == 1


def test_the_users_of_the_manual_do_what_it_says(node: FakeNode) -> None:
    lines = [line for line in PAGE.read_text().splitlines() if line.startswith("$ redis-cli")]
    made = [shlex.split(line) for line in lines if " acl setuser " in line]
    assert len(made) == 4
    for words in made:
        known = ["AUTH operator PASSWORD"] if "--user" in words else []
        assert client_of(node, *known).ask(" ".join(words[words.index("acl") :])) == "OK"
    asked: dict[str, dict[str, Any]] = {
        "shop": {
            "SET shop:1 a": "OK",
            "SET other 1": KEY,
            "FLUSHALL": refused("flushall", "shop"),
            "PUBLISH shop:a 1": 0,
            "PUBLISH a 1": CHANNEL,
            "RAFT INFO": refused("raft|info", "shop"),
        },
        "dashboard": {
            "GET shop:1": "a",
            "SET shop:1 b": refused("set", "dashboard"),
            "PING": "PONG",
            "GETDEL shop:1": refused("getdel", "dashboard"),
            "KEYS *": refused("keys", "dashboard"),
        },
        "operator": {"GET shop:1": refused("get", "operator"), "ACL DELUSER nobody": 0},
    }
    for name, lines_of in asked.items():
        client = client_of(node, f"AUTH {name} PASSWORD")
        assert {line: client.ask(line) for line in lines_of} == lines_of
    assert client_of(node).ask("PING").startswith("-NOAUTH")
