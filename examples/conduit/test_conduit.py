"""Run these with `pytest`. The fixture `cluster` has three nodes inside this process."""

import json

import pytest
from conduit import state
from conduit.app import app, node
from conduit.state import Conduit
from fastapi.testclient import TestClient
from generate import make_tables


@pytest.fixture
def web(cluster):
    cluster.replace(node)
    with TestClient(app, base_url="http://testserver/api") as client:
        yield client


def join(web, name):
    """Register a user, and return the headers of her requests."""
    user = {"username": name, "email": f"{name}@example.org", "password": "secret"}
    token = web.post("/users", json={"user": user}).json()["user"]["token"]
    return {"Authorization": f"Token {token}"}


def publish(web, author, title="Hello", tags=("news",)):
    """Publish an article, and return its path."""
    article = {"title": title, "description": "short", "body": "long", "tagList": tags}
    answer = web.post("/articles", json={"article": article}, headers=author)
    return "/articles/" + answer.json()["article"]["slug"]


def titles(answer):
    return [article["title"] for article in answer.json()["articles"]]


def test_a_browser_resumes_with_the_comments_of_its_article(web):
    ann = join(web, "ann")
    first, second = publish(web, ann), publish(web, ann)
    web.post(f"{first}/comments", json={"comment": {"body": "old"}}, headers=ann)
    seen = {"Last-Event-ID": str(node.position().get())}
    web.post(f"{second}/comments", json={"comment": {"body": "other"}}, headers=ann)
    web.post(f"{first}/comments", json={"comment": {"body": "new"}}, headers=ann)
    web.delete(f"{first}/comments/1", headers=ann)

    node.shutdown()  # ends the stream, which the test client reads as a whole
    lines = web.get(f"{first}/comments/live", headers=seen).text.splitlines()
    added, removed = (json.loads(line[5:]) for line in lines if line.startswith("data:"))
    assert [comment["body"] for comment in added["comments"]] == ["new"]
    assert removed == {"comments": [], "removed": [1], "isWhole": False}
    assert web.get("/articles/none/comments/live").status_code == 404


def test_an_email_is_unique_in_any_case(web):
    join(web, "ann")
    again = {"username": "bob", "email": "ANN@example.org", "password": "x"}
    assert web.post("/users", json={"user": again}).status_code == 422


def test_settings_change_only_what_is_sent(web):
    ann = join(web, "ann")
    web.put("/user", json={"user": {"bio": "hi", "image": "x", "password": "new"}}, headers=ann)
    user = web.put("/user", json={"user": {"image": None}}, headers=ann).json()["user"]
    assert (user["bio"], user["image"]) == ("hi", None)
    for password, status in ("secret", 401), ("new", 200):
        login = {"email": "ann@example.org", "password": password}
        assert web.post("/users/login", json={"user": login}).status_code == status


def test_a_route_for_members_needs_a_valid_token(web):
    assert web.get("/user").status_code == 401
    assert web.get("/user", headers={"Authorization": "Token forged"}).status_code == 401


@pytest.mark.parametrize(
    ("query", "expected", "count"),
    [
        ("limit=2&offset=1", ["t2", "t1"], 4),
        ("tag=even", ["t2", "t0"], 2),
        ("author=ann&offset=1", ["t1", "t0"], 3),
        ("author=ann&tag=odd", ["t1"], 1),
        ("favorited=bob&author=ann", ["t2", "t1"], 2),
        ("author=nobody", [], 0),
    ],
)
def test_filters_list_the_newest_articles_first(web, cluster, query, expected, count):
    ann, bob = join(web, "ann"), join(web, "bob")
    for number, author in enumerate([ann, ann, ann, bob]):
        path = publish(web, author, f"t{number}", ["odd" if number % 2 else "even"])
        if number > 0:
            web.post(f"{path}/favorite", headers=bob)
        cluster.pass_time(1)
    cluster.restart()
    answer = web.get(f"/articles?{query}")
    assert (titles(answer), answer.json()["articlesCount"]) == (expected, count)


def test_the_feed_merges_the_authors_that_a_user_follows(web, cluster):
    ann, bob, cy = (join(web, name) for name in ("ann", "bob", "cy"))
    for number, author in enumerate([bob, cy, bob, ann]):
        publish(web, author, f"t{number}")
        cluster.pass_time(1)
    for name in "bob", "cy":
        web.post(f"/profiles/{name}/follow", headers=ann)
    assert titles(web.get("/articles/feed", headers=ann)) == ["t2", "t1", "t0"]
    assert titles(web.get("/articles/feed?offset=1&limit=1", headers=ann)) == ["t1"]
    web.delete("/profiles/bob/follow", headers=ann)
    assert titles(web.get("/articles/feed", headers=ann)) == ["t1"]


def test_an_article_adds_up_the_claps_of_its_fans(web):
    ann, bob = join(web, "ann"), join(web, "bob")
    path = publish(web, ann) + "/favorite"
    for who, claps, expected in (ann, 3, 3), (bob, 50, 53), (bob, 7, 10):
        assert web.post(f"{path}?claps={claps}", headers=who).json()["article"]["claps"] == expected
    assert web.delete(path, headers=ann).json()["article"]["claps"] == 7


def test_only_the_author_edits_an_article(web):
    ann, bob = join(web, "ann"), join(web, "bob")
    path, patch = publish(web, ann), {"article": {"title": "New", "body": "longer"}}
    assert web.put(path, json=patch, headers=bob).status_code == 403
    slug = web.put(path, json=patch, headers=ann).json()["article"]["slug"]
    assert web.get(path).status_code == 404
    assert web.get(f"/articles/{slug}").json()["article"]["body"] == "longer"


def test_only_the_author_removes_a_comment(web):
    ann, bob = join(web, "ann"), join(web, "bob")
    path = publish(web, ann) + "/comments"
    id = web.post(path, json={"comment": {"body": "hi"}}, headers=bob).json()["comment"]["id"]
    statuses = [web.delete(f"{path}/{id}", headers=who).status_code for who in (ann, bob, bob)]
    assert statuses == [403, 204, 404]


@pytest.mark.parametrize("step_items", [1, 200])
def test_a_user_who_leaves_takes_all_her_data_along(web, monkeypatch, step_items):
    monkeypatch.setattr(state, "STEP_ITEMS", step_items)
    ann, bob = join(web, "ann"), join(web, "bob")
    hers, his = publish(web, ann, "Hers", ["rare"]), publish(web, bob, "His")
    for who, path, other in (ann, his, "bob"), (bob, hers, "ann"):
        web.post(f"{path}/favorite", headers=who)
        web.post(f"{path}/comments", json={"comment": {"body": "hi"}}, headers=who)
        web.post(f"/profiles/{other}/follow", headers=who)
    assert web.delete("/user", headers=ann).status_code == 204
    assert web.get("/user", headers=ann).status_code == 404
    (article,) = web.get("/articles").json()["articles"]
    assert (article["title"], article["favoritesCount"]) == ("His", 0)
    assert web.get(f"{his}/comments").json() == {"comments": []}
    assert web.get("/tags").json() == {"tags": ["news"]}
    assert titles(web.get("/articles?favorited=bob")) == []
    assert titles(web.get("/articles/feed", headers=ann)) == []


def test_an_import_can_be_repeated_and_leaves_its_ids_taken(web, cluster):
    tables = {table: list(rows) for table, rows in make_tables(30).items()}
    for table, rows in [*tables.items()] * 2:
        cluster[Conduit].load(table, "\n".join(map(json.dumps, rows)).encode())
    publish(web, join(web, "ann"))
    assert web.get("/articles").json()["articlesCount"] == 31
    assert web.get("/profiles/user1").is_success
    assert web.get("/articles/article-7").json()["article"]["body"] == tables["articles"][6]["body"]


def test_a_time_on_a_whole_second_has_a_fraction(web, cluster):
    for table, rows in make_tables(1).items():
        cluster[Conduit].load(table, "\n".join(map(json.dumps, rows)).encode())
    article = web.get("/articles/article-1").json()["article"]
    (preview,) = web.get("/articles").json()["articles"]
    (comment,) = web.get("/articles/article-1/comments").json()["comments"]
    for answer in article, preview, comment:
        assert answer["createdAt"] == answer["updatedAt"] == "2022-01-01T00:40:00.000000Z"


def test_a_server_without_a_majority_says_so(web, cluster):
    with cluster.cut(2, 3):
        assert web.get("/tags").status_code == 503
