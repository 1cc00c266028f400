"""Run these with `pytest`. They need no server and no NODE variable."""

import pytest
import wallet
from fastapi.testclient import TestClient

RENT = {"source": "ann", "target": "bob", "cents": 30}


@pytest.fixture
def web(cluster):
    cluster.replace(wallet.node)
    with TestClient(wallet.app) as client:
        for name in "ann", "bob":
            client.post(f"/accounts/{name}/deposits", json={"cents": 50})
        yield client


def balances(web):
    return [web.get(f"/accounts/{name}").json()["cents"] for name in ("ann", "bob")]


def test_a_repeated_transfer_moves_money_once(web):
    assert [web.put("/transfers/1", json=RENT).status_code for _ in range(2)] == [201, 200]
    assert balances(web) == [20, 80]
    assert web.get("/accounts/bob/reaches/80").json() == {"name": "bob", "cents": 80}


@pytest.mark.parametrize(
    ("change", "status"), [({"cents": 51}, 409), ({"cents": -1}, 422), ({"target": "eve"}, 404)]
)
def test_a_bad_transfer_changes_nothing(web, change, status):
    assert web.put("/transfers/1", json=RENT | change).status_code == status
    assert balances(web) == [50, 50]
