"""A handler's outcome is the same whether or not its node has a reason to watch the keys."""

import pytest

from pyraft_fast._store.watches import Watch
from tests.unit.handlers.journaled import Node


def sample(node):
    node.store.tracker.digest.begin()


def watch(node):
    node.store.watches.add(Watch(1, 1, 1), ["other"], True)


@pytest.mark.parametrize("observe", [sample, watch])
@pytest.mark.parametrize(
    "statements",
    [
        "cart = data['cart']; cart['items'].append('ink'); data['cart'] = cart",
        "data['cart'] = data['cart']",
        "data['jobs'] += [2]",
        "data.set('jobs', data['jobs'], keep_expiry=False)",
        "data['cart'] = {}; data['n'] = 1; del data['jobs']",
    ],
)
def test_a_sampled_entry_or_a_watching_client_does_not_change_it(observe, statements):
    def outcome(prepare):
        node = Node(warm_max=100)
        node.write("data['cart'] = {'items': ['pen']}; data['jobs'] = [1]")
        prepare(node)
        node.write(statements)
        return node.store.outcome.take()[0]

    assert outcome(observe) == outcome(lambda node: None)
