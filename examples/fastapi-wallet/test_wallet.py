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
    assert web.get("/accounts/bob/reaches/80").json() == {"name": "bob", "cents": 80, "email": None}


@pytest.mark.parametrize(
    ("change", "status"), [({"cents": 51}, 409), ({"cents": -1}, 422), ({"target": "eve"}, 404)]
)
def test_a_bad_transfer_changes_nothing(web, change, status):
    assert web.put("/transfers/1", json=RENT | change).status_code == status
    assert balances(web) == [50, 50]


def test_accounts_with_equal_balances_are_listed_once(web):
    first = web.get("/accounts", params={"limit": 1}).json()
    second = web.get("/accounts", params={"limit": 1, "after": first["next"]}).json()
    assert [one["name"] for one in first["items"] + second["items"]] == ["bob", "ann"]
    assert second["next"] is None
    assert web.get("/accounts", params={"after": "nonsense"}).status_code == 400


def test_an_account_lists_only_its_own_payments(web):
    web.put("/transfers/1", json=RENT)
    web.put("/transfers/2", json={"source": "bob", "target": "ann", "cents": 5})
    assert web.get("/accounts/ann/payments").json() == {"items": [RENT], "next": None}


def test_an_email_belongs_to_one_account(web):
    answers = [web.put(f"/accounts/{name}/email/a@example.org") for name in ("ann", "bob")]
    assert [answer.status_code for answer in answers] == [200, 409]


def test_a_hold_returns_unless_it_is_captured(web, cluster):
    for id in "12":
        web.post(f"/holds/{id}", json={"account": "ann", "cents": 20})
    web.post("/holds/1/capture/bob")
    assert balances(web) == [10, 70]
    cluster.pass_time(900)
    assert balances(web) == [30, 70]
    assert web.post("/holds/2/capture/bob").status_code == 404
