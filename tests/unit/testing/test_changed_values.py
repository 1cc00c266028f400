"""A value that changes on its way to or from a command is reported."""

from decimal import Decimal
from fractions import Fraction

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast.errors import CommandError, HandlerError
from pyraft_fast.testing import Cluster

PRICE = Decimal("9.50")


class Till(Machine):
    @read
    def total(self):
        return PRICE

    @write
    def pay(self) -> dict:
        return {"total": PRICE}

    @write
    def declared(self) -> dict[str, Decimal]:
        return {"total": PRICE}

    @read
    def pair(self):
        return 1, "a"

    @read
    def state(self) -> dict[str, bool]:
        return {"open": True}


def kind(node, words):
    return type(words[1]).__name__


def price(node, words):
    return {"total": Fraction(PRICE)}


def fill(node, words):
    node.data["history"] = [{"amount": 1} for _ in range(words[1])]


def note(node, words):
    node.data["history"].append({"customer": 1, "amount": Fraction(1, 3)})


@pytest.fixture
def shop():
    handlers = {handler.__name__: [handler, "we", 0, 1] for handler in (kind, price, fill, note)}
    with Cluster(Till, handlers={**handlers, "look": [kind, "r", 1, 1]}, nodes=1) as cluster:
        yield cluster


def test_an_answer_that_would_lose_its_type_is_refused(shop):
    assert shop[Till].declared() == {"total": PRICE}
    assert shop[Till].pair() == (1, "a")
    for call in (shop[Till].total, shop[Till].pay):
        with pytest.raises(CommandError, match="a Decimal would come back as text"):
            call()


def test_a_tuple_that_would_become_a_list_is_refused(shop):
    assert shop.node.request("look", (1, 2)) == "tuple"
    assert shop.node.request("kind", [1, 2]) == "list"
    with pytest.raises(TypeError, match=r"tuple\(words\[1\]\)"):
        shop.node.request("kind", (1, 2))


def test_a_test_is_warned_of_an_answer_that_no_client_can_get(shop):
    with pytest.warns(UserWarning, match="price answers with a Fraction"):
        assert shop.command("price") == {"total": PRICE}


@pytest.mark.parametrize("size", [5, 200])
def test_a_refused_record_does_not_stay(shop, size):
    shop.command("fill", size)
    with pytest.raises(HandlerError, match="Fraction cannot be stored"):
        shop.command("note")
    assert len(shop.node.data["history"]) == size
