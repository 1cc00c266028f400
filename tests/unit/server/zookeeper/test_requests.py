"""The parser, the machine and the mirror, without sockets."""

import asyncio
from collections.abc import AsyncIterator
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._server.zookeeper import creators, wire
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.tree import Copy, NoSession, Session, Tree
from pyraft_fast._server.zookeeper.znodes import BUILT_IN, Znode, check_path
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._changes import Change
from tests.e2e.zookeeper import protocol as zk
from tests.fuzz.fuzz_zookeeper import difference

NUMBERS = st.integers(-(2**31), 2**31 - 1)
DATA = st.none() | st.binary(max_size=20)
ACLS = st.lists(st.tuples(NUMBERS, st.text(max_size=5), st.text(max_size=5)), max_size=3)
SESSION = Session(b"", 4000, 0)


@given(st.text(max_size=20), DATA, ACLS, NUMBERS)
def test_a_multi_is_parsed_whole_or_not_at_all(
    path: str, data: bytes | None, acl: list[zk.Entry], version: int
) -> None:
    body = zk.encode(zk.multi(zk.create(path, data, 3, acl), zk.put(path, data, version)))
    parts = [(1, path, data, tuple(acl), 3, 0), (5, path, data, (), version, 0)]
    assert wire.parse_write(body) == (14, parts)
    for length in range(len(body)):
        with pytest.raises(wire.Malformed):
            wire.parse_write(body[:length])


def test_filling_in_the_creator_changes_nothing_else_in_a_write() -> None:
    def writes(acl: list[zk.Entry]) -> list[bytes]:
        others = zk.create_ttl("/t", 9), zk.put("/a", None, 2), zk.check("/a", 3), zk.delete("/a")
        create = zk.create("/a", b"data", zk.SEQUENTIAL, acl, op=15)
        requests = create, zk.set_acl("/a", acl, 4), zk.multi(create, *others)
        return [zk.encode(request, xid=7) for request in requests]

    sent = writes([(5, "auth", ""), (1, "world", "anyone")])
    filled = writes([(5, "digest", "ann:x"), (1, "world", "anyone")])
    assert [creators.fill_in(request, ["ann:x"]) for request in sent] == filled


def test_filling_in_the_creators_cannot_blow_up_a_request() -> None:
    request = zk.encode(zk.multi(*[zk.create("/a", acl=[(31, "auth", "")])] * 1100))
    with pytest.raises(wire.Refused, match="QUOTA_EXCEEDED"):
        creators.fill_in(request, [f"{number}:{'x' * 1000}" for number in range(16)])


@pytest.mark.parametrize("seed", range(3))
def test_damaged_requests_do_no_harm(seed: int) -> None:
    """A request that is malformed or refused must change nothing, and the znodes must always form a
    tree; see `fuzz_zookeeper`."""
    rng = Random(seed)
    assert not any(difference(rng) for _ in range(20))


@pytest.mark.parametrize(
    "path", ["", "a", "//", "/a/", "/a//b", "/.", "/a/../b", "/a\n", "/\0", "/" + "a" * 4096]
)
def test_an_invalid_path_is_refused(path: str) -> None:
    check_path("/.../..a/é")
    with pytest.raises(wire.Refused):
        check_path(path)


def test_a_late_write_from_the_previous_connection_is_fenced(cluster: Any) -> None:
    tree = cluster[Tree]
    tree.open(7, SESSION)
    tree.resume(7, 1)
    create = zk.encode(zk.create("/a"))
    for late in (lambda: tree.execute(7, 1, [], create), lambda: tree.close(7, 1)):
        with pytest.raises(NoSession):
            late()
    assert tree.execute(7, 2, [], create)[1] == [(0, zk.blob("/a"))]


def test_the_mirror_shows_whole_commands(cluster: Any) -> None:
    tree = cluster[Tree]
    feed = cluster.node.changes(Tree)
    whole = next(feed)
    tree.open(7, SESSION)
    both = zk.multi(zk.create("/a", b"1", zk.EPHEMERAL), zk.create("/b", b"2"))
    tree.execute(7, 1, [], zk.encode(both))
    last = tree.close(7, 1)
    mirror = TreeMirror(lambda _: None)
    states: list[tuple[Any, ...]] = []

    async def changes() -> AsyncIterator[Change]:
        yield whole
        while mirror.zxid < last:
            yield next(feed)
            states.append((sorted(mirror.children.get("/", ())), {**mirror.data}))

    asyncio.run(mirror.follow(changes()))
    assert [one for at, one in enumerate(states) if one not in states[:at]] == [
        ([], {}),
        (["zookeeper"], {}),
        (["a", "b", "zookeeper"], {"/a": b"1", "/b": b"2"}),
        (["b", "zookeeper"], {"/b": b"2"}),
    ]


def test_an_import_replaces_an_interrupted_one_but_nothing_of_a_client(cluster: Any) -> None:
    tree, root = cluster[Tree], Copy("/", Znode(), b"")

    def paths() -> set[str]:
        return next(cluster.node.changes(Tree)).value["znodes"].keys() - {*BUILT_IN}

    tree.load(2**60, [root, Copy("/old", Znode(), None), Copy("/old/a", Znode(), None)], False)
    for path in ("/old", "/no/parent", "bad"):
        with pytest.raises(CommandError, match="cannot import"):
            tree.load(0, [Copy(path, Znode(), None)], False)
    tree.load(0, [root, Copy("/new", Znode(), None)], False)
    assert tree.open(7, SESSION) > 2**60
    tree.execute(7, 1, [], zk.encode(zk.create("/mine")))
    for copies in ([root], [Copy("/late", Znode(), None)]):
        with pytest.raises(CommandError, match="clients have written"):
            tree.load(0, copies, True)
    assert paths() == {"/new", "/mine"}


@pytest.mark.parametrize(
    ("logins", "wanted"), [(["apps"], ["payroll:b"]), (["apps", "payroll"], [])]
)
def test_a_login_beside_another_identity_is_never_a_creator(logins, wanted) -> None:
    """If both counted once `payroll` is a user too, all who share `apps` would get its znodes."""
    assert creators.creators_among(["apps:a", "payroll:b"], logins) == wanted
