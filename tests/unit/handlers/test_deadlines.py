"""`set_ttl` and `check_ttl` act as in pyraft, with or without a backlog of expired keys."""

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data_view import DataView
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.value_check import writing
from tests.unit.handlers.running import read

NOW_MS = 1_700_000_000_000


@pytest.fixture(params=[0, thresholds.expired_keys_max + 5], ids=["current", "backlog"])
def node(request):
    """All handlers of a test run in one log entry."""
    node = DataView()
    node.store.agree(Agreement(LEVEL))
    for number in range(request.param):
        node.store.put_whole(f"old:{number}", "1", 1)
    node.data["cart"] = ["old"]
    node.store.begin(NOW_MS)
    return node


def write(node, body):
    return writing(lambda node, words: body(), node.store, "write")(node, ["write"])


def test_only_an_existing_key_gets_a_deadline(node):
    assert write(node, lambda: node.set_ttl("cart", node.now() + 9)) is True
    assert write(node, lambda: node.set_ttl("none", node.now() + 9)) is False
    assert write(node, lambda: list(node.ttl)) == ["cart"]


def test_a_handler_may_set_the_deadline_before_the_key(node):
    def body():
        node.set_ttl("new", node.now() + 9)
        assert len(node.data) == 1
        node.data.set("new", 1, keep_expiry=True)

    write(node, body)
    assert node.ttl["new"] == node.now() + 9


def test_an_ended_key_goes_when_its_handler_returns(node):
    def body():
        node.set_ttl("cart", node.now())
        return node.data["cart"], list(node.data)

    assert write(node, body) == (["old"], ["cart"])
    write(node, lambda: node.data.setdefault("cart", []).append("new"))
    node.store.begin(NOW_MS + 1)
    assert node.data == {"cart": ["new"]}


def test_check_ttl_removes_an_ended_key(node):
    def body():
        node.set_ttl("cart", node.now())
        return node.check_ttl("cart"), "cart" in node.data

    assert write(node, body) == (False, False)


def test_check_ttl_hides_an_expired_key_from_one_read(node):
    def body(node, words):
        return node.check_ttl("cart"), "cart" in node.data, node.data.get("cart")

    write(node, lambda: node.set_ttl("cart", node.now() + 1))
    node.store.begin_read(NOW_MS + 1000)
    assert read(node, body) == (False, False, None)
    node.store.begin_read(NOW_MS)
    assert read(node, body) == (True, True, ["old"])
