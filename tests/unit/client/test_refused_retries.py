"""A node that refuses a retry does not make the caller believe that the write has not happened."""

import asyncio
from datetime import datetime
from zoneinfo import ZoneInfo

import pydantic
import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast.client import AsyncClient
from pyraft_fast.client import Client as OurClient
from pyraft_fast.errors import CommandError, NoPerm, OutOfMemory, Uncertain, WrongType
from tests.e2e.cluster import free_port
from tests.unit.client.proxy import Proxy
from tests.unit.client.ways import WAYS
from tests.unit.server.fake import Client, eventually

EXPIRED = set()


class Coupon(pydantic.BaseModel):
    code: str
    at: datetime = datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Paris"))

    @pydantic.field_validator("code")
    @classmethod
    def check(cls, code):
        if code in EXPIRED:
            raise ValueError("it has expired")
        return code


class Till(Machine):
    count: int = 0

    @write
    def redeem(self, coupon: Coupon) -> int:
        self.count += 1
        return self.count


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("till")
    with Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Till]) as node:
        yield node


@pytest.fixture
def proxy(node):
    with Proxy(node.engine.port) as proxy:
        yield proxy


@pytest.fixture
def admin(node):
    admin = Client(node.engine.port)
    assert admin.ask("ACL SETUSER shop on >secret ~* +@all") == "OK"
    yield admin
    admin.ask("CONFIG SET maxmemory 0")
    admin.ask("FLUSHALL")
    eventually(lambda: admin.ask("SET probe 1") == "OK")
    admin.close()
    EXPIRED.clear()


@pytest.fixture(params=WAYS)
def client(proxy, admin, request):
    with WAYS[request.param](proxy.addr, user="shop", password="secret") as client:
        assert client.command("INCR", "n") == 1
        yield client


def lose_next_answer(proxy, meanwhile):
    def loses(answer):
        proxy.loses = lambda answer: False
        meanwhile()
        return True

    proxy.loses = loses


def fill(admin):
    admin.ask("SETRANGE upload 4000000 x")
    admin.ask("CONFIG SET maxmemory 1")
    eventually(lambda: "OOM" in str(admin.ask("SET probe 1")))


def test_a_full_node_gives_the_stored_answer(proxy, admin, client):
    lose_next_answer(proxy, lambda: fill(admin))
    assert client.command("INCR", "n") == 2
    with pytest.raises(OutOfMemory):
        client.command("INCR", "n")


def test_an_argument_that_has_become_invalid_gets_the_stored_answer(proxy, client):
    coupon = Coupon(code="summer")
    count = client.call(Till, "redeem", coupon)
    lose_next_answer(proxy, lambda: EXPIRED.add("summer"))
    assert client.call(Till, "redeem", coupon) == count + 1
    with pytest.raises(CommandError, match="has expired"):
        client.call(Till, "redeem", coupon)


def test_a_stored_error_is_raised(proxy, admin, client):
    admin.ask("RPUSH list a")
    lose_next_answer(proxy, lambda: admin.ask("DEL list"))
    with pytest.raises(WrongType):
        client.command("INCR", "list")


@pytest.mark.parametrize("rule", ["-incr", "resetpass"])
def test_a_user_who_may_not_ask_again_is_left_uncertain(proxy, admin, client, rule):
    lose_next_answer(proxy, lambda: admin.ask(f"ACL SETUSER shop {rule}"))
    with pytest.raises(Uncertain):
        client.command("INCR", "n", timeout=1)


def test_a_probe_runs_nothing_and_is_never_refused_with_an_ordinary_error(admin):
    assert "FORGOTTEN" in str(admin.ask("RAFT.ONCE probe 1 0 INCR never"))
    assert admin.ask("EXISTS never") == 0
    assert "UNCERTAIN" in str(admin.ask("RAFT.ONCE probe 1 0 till.newer"))
    assert "UNCERTAIN" in str(admin.ask("RAFT.ONCE probe 1 0 till.redeem 1 2"))


def test_a_user_who_may_not_pack_calls_is_told_the_missing_permission(node, admin):
    assert admin.ask("ACL SETUSER shop -client|setinfo") == "OK"
    login = {"user": "shop", "password": "secret"}

    async def redeem():
        async with AsyncClient(node.addr, **login) as client:
            await client[Till].redeem(Coupon(code="a"))

    with pytest.raises(NoPerm, match=r"client\|setinfo"):
        asyncio.run(redeem())
    with OurClient(node.addr, **login) as client:
        assert client.command("SET", "k", "v") == "OK"
        with pytest.raises(NoPerm, match=r"client\|setinfo"):
            client[Till].redeem(Coupon(code="a"))
