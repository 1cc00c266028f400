"""Earlier releases gave the same source other fingerprints on some Pythons. All are recognized."""

import pytest

from pyraft_fast import Machine, converts, raft, read
from pyraft_fast._server.upgrades.programs import Functions
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast.worker.redis_worker import RedisWorker
from tests.unit.machines.bench import Bench

# The numbers below come from the text of these definitions, so it must not change.


def plain(node, words):
    import json

    return json.dumps(f"{words[1]:>{len(words)}}")


@raft.write_handler
def typed(node, text: str):
    from json import dumps

    return dumps(f"{text:>{len(text)}}")


class Old(Machine, name="seats"):
    prices: dict[str, float]

    @read
    def ping(self) -> None: ...


class New(Old, name="seats", version=2, earlier=[Old]):
    prices: dict[str, int]

    @converts("prices")
    @staticmethod
    def to_cents(old: float) -> int:
        import math

        return math.floor(float(f"{old:.{2}}") * 100)


# Each handler's `code` and `reach`.
USUAL = {"plain": (2163043407, 397341045), "typed": (449879852, 1197090422)}
ON_3_12_1 = {"plain": (2641558816, 1398888119), "typed": (50050311, 1016809234)}
ON_3_15 = {"plain": (1004258172, 4071487840), "typed": (93941816, 3011652754)}


@pytest.fixture
def functions():
    worker = RedisWorker()
    worker.handler["plain"] = [plain, "we", 0, 0]
    worker.handler["typed"] = typed
    functions = Functions({0: worker})
    functions.scan()
    return functions


@pytest.mark.parametrize("name", USUAL)
@pytest.mark.parametrize("logged", [USUAL, ON_3_12_1, ON_3_15])
def test_a_handler_runs_the_log_that_any_python_has_written(functions, logged, name):
    code, reach = logged[name]
    for version in HandlerVersion(1, code, False), HandlerVersion(1, code, False, reach):
        assert functions.find(name, version) is functions.newest(name)
        assert functions.has_code(name, version)
    edited = HandlerVersion(1, code + 1, False, reach + 1)
    assert functions.find(name, edited) is None
    assert not functions.has_code(name, edited)


def test_a_node_announces_only_the_usual_fingerprints(functions):
    functions.find("plain", HandlerVersion(1, 7, False))  # this computes the others
    offers = {name: offer.without_names() for name, (offer,) in functions.scan().items()}
    assert {name: (offer.code, offer.reach) for name, offer in offers.items()} == USUAL


def test_no_dialect_hides_another_full_source(functions):
    (own,) = functions.scan()["plain"]
    assert functions.find("plain", own.with_full_source(own.full_source + 1)) is None


def test_the_code_of_a_class_is_the_one_that_the_last_release_announces():
    assert Bench(New).migrate().lineage.newest.code == 2510543788
