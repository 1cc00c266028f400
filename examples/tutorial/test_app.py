from app import app, node
from fastapi.testclient import TestClient


def test_the_second_buyer_is_turned_away(cluster):
    cluster.replace(node)
    with TestClient(app) as web:
        assert web.put("/seats/a1?name=ann").json() == {"owner": "ann"}
        assert web.put("/seats/a1?name=bob").status_code == 409
