"""The status page of real nodes, in a real browser, at a desktop's and a phone's width.

The tests leave screenshots in build/screenshots, for a person to look at.
"""

import gc
import json
import re
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path

import pytest
import redis

from pyraft_fast import RaftNode
from pyraft_fast._version import VERSION
from tests import ROOT
from tests.e2e.browser import Browser, trusting
from tests.e2e.cluster import LOOPBACK, PATIENT, WAIT_SECONDS, Node, eventually
from tests.e2e.http_client import ask, login
from tests.e2e.pages import APPLICATION, PagedCluster, customers
from tests.support.certificates import Authority

pytestmark = pytest.mark.long

SCREENSHOTS = ROOT / "build" / "screenshots"
MARKUP = "<img src=x onerror=alert(1)>"
Look = Callable[[str], None]


@pytest.fixture(params=[1280, 360], ids=["desktop", "phone"])
def width(request: pytest.FixtureRequest) -> int:
    return int(request.param)


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    with Browser(tmp_path / "profile") as made:
        yield made
        assert made.errors == []


@pytest.fixture
def look(browser: Browser, width: int) -> Look:
    """A function that saves a screenshot, and checks that nothing sticks out at the side."""

    def save(name: str) -> None:
        SCREENSHOTS.mkdir(parents=True, exist_ok=True)
        browser.screenshot(SCREENSHOTS / f"{name}-{width}.png", width)
        assert browser.evaluate("document.documentElement.scrollWidth") <= width

    return save


@pytest.fixture
def shops(tmp_path: Path) -> Iterator[PagedCluster]:
    with PagedCluster(tmp_path, 3) as cluster:
        yield cluster.start()


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[PagedCluster]:
    with PagedCluster(tmp_path, 1) as cluster:
        yield cluster.start()


def visit(browser: Browser, url: str, width: int) -> None:
    browser.open(url)
    browser.resize(width)
    browser.shows("#name", "Node")


def visit_and_cancel_the_prompt(browser: Browser, url: str, width: int) -> None:
    browser.open(url)
    browser.resize(width)
    browser.shows("#refused", "Log in first")
    eventually(lambda: browser.evaluate("true") and browser.prompts == 1)
    assert not browser.text("main") and not browser.text("#visitor")


def cell(node: Node, column: int) -> str:
    return f"#members tr:nth-child({node.nid}) td:nth-child({column})"


def search(browser: Browser, pattern: str) -> None:
    browser.evaluate(f"byId('pattern').value = {pattern!r}")
    browser.click("#search button")


def shows_keys(browser: Browser, *keys: str) -> None:
    eventually(
        lambda: browser.texts("#keys td:first-child") == [*keys], what=lambda: browser.text("body")
    )


def test_a_reader_follows_a_failover_from_page_to_page(
    shops: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    old = shops.leader()
    first, second = (node for node in shops.nodes if node is not old)
    visit(browser, shops.url(first), width)
    browser.shows("#health", "Any 1 of the 3 voters may fail")
    for node in shops.nodes:
        browser.shows(cell(node, 4), VERSION)
        browser.shows(cell(node, 5), "0")  # a follower has the lags from the leader
    colours = {browser.style("#health", "backgroundColor")}
    look("healthy")

    browser.click(f"{cell(old, 1)} a")
    browser.shows("#name", f"Node {old.nid}")
    eventually(lambda: len(browser.texts("#members a")) == 2)
    old.kill()
    browser.shows("#lost", "This node cannot be reached")
    assert browser.texts("#lost a") == [f"Node {first.nid}", f"Node {second.nid}"]
    assert not browser.text("#health")  # it would still say "Healthy"
    look("dead")

    browser.click("#lost a")
    browser.shows("#name", f"Node {first.nid}")
    with customers(first):
        browser.shows("#health", f"Node {old.nid} is down")
        browser.shows("#health", "no further node may fail")
        browser.shows("#events", f"node {shops.leader().nid} became the leader")
        browser.shows("#events", f"node {old.nid} went down")
        assert browser.text(cell(old, 4)) == VERSION and not browser.texts(f"{cell(old, 1)} a")
        colours.add(browser.style("#health", "backgroundColor"))
        look("node-lost")

    second.kill()
    browser.shows("#health", "Majority lost")
    browser.shows("#health", "Only 1 of 3 voters can be reached, and 2 are needed")
    colours.add(browser.style("#health", "backgroundColor"))
    assert len(colours) == 3
    eventually(lambda: not browser.texts("#parts button"))  # the state cannot be read now
    look("majority-lost")

    old.start()
    second.start()
    browser.shows("#health", "Healthy")
    browser.shows("#parts", "items")


def test_a_follower_shows_how_far_a_dead_member_lags(
    shops: PagedCluster, browser: Browser, width: int
) -> None:
    leader = shops.leader()
    follower, dead = (node for node in shops.nodes if node is not leader)
    visit(browser, shops.url(follower), width)
    browser.shows(cell(dead, 5), "0")
    dead.kill()
    with leader.client() as client:
        for number in range(25):
            client.set("key", number)
    eventually(lambda: int(browser.text(cell(dead, 5))) >= 25)
    browser.shows(cell(follower, 5), "0")


def test_restarts_and_snapshots_do_not_fill_the_events(
    shops: PagedCluster, browser: Browser, width: int
) -> None:
    """After a restart of all nodes, as `dev` does it, one election skips up to 255 terms."""
    node = shops.nodes[0]
    with node.client() as client:
        client.set("key", "value")
    before = shops.fetch(node)["node"]["term"]
    while shops.fetch(node)["node"]["term"] < before + 10:
        for one in shops.nodes:
            one.kill()
        shops.start()
    with node.client() as client:
        for number in range(10):
            client.set("key", number)
            client.save()
    visit(browser, shops.url(node), width)
    browser.shows("#health", "Healthy")
    events = browser.texts("#events span")
    assert f"node {shops.leader().nid} is the leader" in events
    assert not [text for text in events if "wrote" in text]
    assert not re.search(r"\bterm\b", browser.text("main") + browser.text("#health"))
    assert "does not count elections" in browser.text("#footer")


def test_the_figures_of_a_follower_agree(
    shops: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    leader = shops.leader()
    busy, idle = (node for node in shops.nodes if node is not leader)
    visit(browser, shops.url(busy), width)
    with customers(busy):
        eventually(lambda: min(shops.fetch(busy)["rates"]["writes"][-3:], default=0) > 0)
        eventually(lambda: browser.texts(".figure strong")[1] != "0")
        commands, writes = (int(n.replace(",", "")) for n in browser.texts(".figure strong")[:2])
        assert commands == pytest.approx(2 * writes, rel=0.1)
        browser.shows("#commands tr:first-child td:nth-child(4)", "ms")
        browser.shows("#times tr:first-child", "ms")
        eventually(lambda: any(shops.fetch(idle)["rates"]["applied"]))
    assert max(shops.fetch(idle)["rates"]["writes"]) == 0

    add, cancel = "#commands tr:nth-child(1)", "#commands tr:nth-child(2)"
    with busy.client() as client:
        with pytest.raises(redis.ResponseError, match="OutOfStock"):
            client.execute_command("orders.add", 1, "unicorn")
        with pytest.raises(redis.ResponseError, match="KeyError"):
            client.execute_command("orders.cancel", -1)
        # With a Redis command in its entry, a call's error is counted on every node.
        mixed = client.pipeline().set("key", 1).execute_command("orders.add", 1, "unicorn")
        assert "OutOfStock" in str(mixed.execute(raise_on_error=False)[1])
    browser.shows(f"{add} .error", "OutOfStock: we have no unicorns")
    browser.shows(f"{cancel} .error", "KeyError")
    eventually(lambda: browser.texts(f"{add} td")[5:7] == ["2", "0"])
    assert browser.texts(f"{cancel} td")[5:7] == ["0", "1"]
    red = browser.style(f"{cancel} .late", "color")
    assert browser.style(f"{add} .error", "color") != red
    assert browser.style(f"{cancel} .error", "color") == red
    for node in (leader, idle):
        assert shops.fetch(node)["commands"][0]["errors"] == 0
    look("figures")


def test_an_open_page_is_no_load(shop: PagedCluster, browser: Browser) -> None:
    """Its own requests used to be counted, so an idle node showed a command every two seconds."""
    (node,) = shop.nodes
    with node.client() as client:
        client.set("key", "value")
    visit(browser, shop.url(node), 1280)
    shows_keys(browser, "key")
    samples = len(shop.fetch(node)["rates"]["commands"])
    eventually(lambda: len(shop.fetch(node)["rates"]["commands"]) >= samples + 3)
    assert shop.fetch(node)["rates"]["commands"][-2:] == [0, 0]


def test_keys_of_every_kind_can_be_browsed(
    shop: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    (node,) = shop.nodes
    with node.client() as client, node.client(db=3) as other:
        client.mset({f"visits:{number}": number for number in range(25)})
        client.set("a:binary", b"\x80\x04\x00ok\n", ex=7200)
        client.set("a:huge", "x" * 20_000_000)
        client.set(f"a:{MARKUP}", MARKUP)
        client.hset("a:hash", mapping={"name": "Zoë", "password": "sesame"})
        client.rpush("a:list", *range(5000))
        client.sadd("a:set", "red")
        client.zadd("a:zset", {"ann": 1.5, "bob": 2})
        client.xadd("a:stream", {"kind": "sale"}, id="1-1")
        client.execute_command("remember", "a:user")
        client.set("a:api_key", "sesame")
        other.set("elsewhere", 1)
    visit(browser, shop.url(node), width)
    browser.shows("#databases", "database 0 35 keys")

    search(browser, "a:*")
    names = (MARKUP, "api_key", "binary", "hash", "huge", "list", "set", "stream", "user", "zset")
    shows_keys(browser, *(f"a:{name}" for name in names))
    cells = browser.texts("#keys td")
    rows = {cells[at][2:]: cells[at + 1 : at + 5] for at in range(0, len(cells), 5)}
    assert rows[MARKUP] == ["string", "28 B", "never", MARKUP]
    assert rows["binary"] == ["string", "6 B", "in 2 h", r"\x80\x04\x00ok\n"]
    assert rows["huge"] == ["string", "20 MB", "never", "x" * 160 + "…"]
    assert rows["hash"] == ["hash", "2 fields", "never", '{"name": "Zoë", "password": (redacted)}']
    assert rows["list"][:2] == ["list", "5,000 items"] and rows["list"][3].startswith('["0", "1"')
    assert rows["set"] == ["set", "1 member", "never", '["red"]']
    assert rows["zset"][3] == '{"ann": 1.5, "bob": 2.0}'
    assert rows["stream"] == ["stream", "1 entry", "never", '{"1-1": {"kind": "sale"}}']
    assert '"tags": ["new", 7]' in rows["user"][3]
    assert "sesame" not in browser.text("body") and not browser.texts("main img")
    look("keys")

    search(browser, "visits:*")
    pages = []
    for number in (1, 2, 3):
        if pages:
            browser.click("#keys-next")
        browser.shows("#keys-page", f"Page {number}")
        browser.shows("#keys", "visits:")
        pages.append(browser.texts("#keys td:first-child"))
    assert sorted(key for page in pages for key in page) == sorted(f"visits:{n}" for n in range(25))
    assert browser.evaluate("byId('keys-next').disabled")
    browser.click("#keys-previous")
    shows_keys(browser, *pages[1])

    search(browser, "nothing*")
    browser.shows("#keys-message", "No key that you may read matches")
    search(browser, "")
    browser.click("#databases button:last-child")
    shows_keys(browser, "elsewhere")


def test_keys_and_slow_commands_obey_the_users_rules(
    shop: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    (node,) = shop.nodes
    port = shop.http[node.nid]
    users = {
        "clerk": "+info +slowlog +scan +get %R~shop:* %W~staff:*",
        "watcher": "+info +get ~*",
        "default": "",
    }
    with node.client() as client:
        client.mset({"shop:open": "yes", "staff:ann": "HIDDEN"})
        client.hset("shop:prices", "pen", "HIDDEN")  # the clerk may call no command for hashes
        client.execute_command("report", "staff:ann", 0.3, "HIDDEN")
        client.execute_command("report", "shop:open", 0.15, "HIDDEN")
        client.execute_command("orders.unlock", "HIDDEN")
        for name, rules in users.items():
            client.execute_command("ACL", "SETUSER", name, "on", ">word", *rules.split())

    visit_and_cancel_the_prompt(browser, shop.url(node), width)
    browser.log_in("#refused button", "clerk", "word")
    shows_keys(browser, "shop:open")
    browser.shows("#slow", "ORDERS.UNLOCK")
    assert browser.texts("#slow td:first-child")[:2] == ["REPORT", "REPORT shop:open"]
    assert 300 <= int(browser.text("#slow td:nth-child(2)").removesuffix(" ms")) < 1000
    look("slow")

    for path in ("/keys.json", "/slow.json"):
        status, text, _ = ask(port, path, **login("clerk", "word"))
        assert status == 200 and "HIDDEN" not in text and "staff" not in text
        assert ask(port, path, **login("watcher", "word"))[0] == 403
        assert ask(port, path, **login("clerk", "wrong"))[0] == 401
        assert "staff:ann" in ask(port, path, **login("default", "word"))[1]
    assert ask(port, "/keys.json?database=3", **login("clerk", "word"))[0] == 403  # no SELECT
    for query in ("cursor=x", "cursor=-1", f"cursor={2**32}", "database=99", "database=-1"):
        assert ask(port, f"/keys.json?{query}", **login("default", "word"))[0] == 400


def test_one_login_serves_all_panels(
    shop: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    (node,) = shop.nodes
    with node.client() as client:
        client.mset({"shop:open": "yes", "staff:ann": "away"})
        client.execute_command("orders.add", 1, "pen")
        client.execute_command("report", "staff:ann", 0.05, "")
        client.execute_command("ACL", "SETUSER", "shop", *APPLICATION.split(), "+info")
        client.execute_command("ACL", "SETUSER", "default", ">sesame")
    visit_and_cancel_the_prompt(browser, shop.url(node), width)
    browser.log_in("#refused button", "shop", "word")
    browser.shows("#visitor", "Logged in as shop")
    shows_keys(browser, "shop:open")
    browser.shows("#message", "The user shop may not call RAFT.STATE")
    browser.shows("#slow-message", "The user shop may not call SLOWLOG")
    look("login")
    assert browser.evaluate("byId('name').offsetHeight") < 40  # the user's name leaves it room

    browser.log_in("#visitor button", "default", "sesame")
    browser.shows("#visitor", "Logged in as default")
    shows_keys(browser, "shop:open", "staff:ann")
    browser.shows("#rows", "pen")
    browser.shows("#slow", "REPORT staff:ann")
    assert browser.prompts == 3


def test_names_and_values_are_shown_exactly_and_found_as_shown(
    shop: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    (node,) = shop.nodes
    with node.client() as client:
        client.mset({"api_keys:tenant1": "sesame", "api_keys:tenant2": "sesame"})
        client.mset({"cart[1]": "a     b", b"id:\xff\x00": 1})
        client.rpush("list", 'a", "b')
        client.execute_command("orders.ship", b"\xff\x00", "a     b")
    visit(browser, shop.url(node), width)
    shows_keys(browser, "api_keys:tenant1", "api_keys:tenant2", "cart[1]", r"id:\xff\x00", "list")
    browser.shows("#keys", r'["a\", \"b"]')
    assert "a     b" in browser.text("#keys") and "sesame" not in browser.text("body")
    browser.shows("#rows", "a     b")
    look("exact")

    for name in ("cart[1]", r"id:\xff\x00"):
        search(browser, name)
        shows_keys(browser, name)
    browser.click("#rows .link")
    browser.shows("#rows .item", "a     b")
    assert browser.evaluate("byId('key').value") == r"\xff\x00"


def test_a_costly_search_says_when_it_was_read(
    shop: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    (node,) = shop.nodes
    with node.client() as client:
        client.mset({f"session:{number}": 1 for number in range(48_000)})
        client.set("lock:a", "ann", ex=80)
        client.set("lock:b", "bob")
        visit(browser, shop.url(node), width)
        search(browser, "lock:*")
        shows_keys(browser, "lock:a", "lock:b")
        expiry = browser.text("#keys td:nth-child(4)")
        client.set("lock:a", "cyd")
        client.delete("lock:b")
    eventually(lambda: re.fullmatch("Read [2-9] s ago", browser.text("#keys-age")))
    assert browser.text("#keys td:nth-child(4)") < expiry  # it counts down
    look("costly")

    browser.click("#keys-refresh")
    shows_keys(browser, "lock:a")
    browser.shows("#keys", "cyd")
    search(browser, "")  # a cheap search is repeated by itself
    eventually(lambda: not browser.text("#keys-read"))


def test_many_slow_commands_do_not_push_out_the_slowest(
    shop: PagedCluster, browser: Browser
) -> None:
    (node,) = shop.nodes
    with node.client() as client:
        client.execute_command("report", "slowest", 1.7, "")
        for _ in range(135):
            client.execute_command("report", "other", 0.03, "")
        visit(browser, shop.url(node), 1280)
        browser.shows("#slow tr:first-child", "REPORT slowest")
        client.slowlog_reset()
    eventually(lambda: "REPORT" not in browser.text("#slow"))


def test_a_follower_points_to_the_leader_for_a_slow_write(
    shops: PagedCluster, browser: Browser, width: int, look: Look
) -> None:
    leader = shops.leader()
    follower = next(node for node in shops.nodes if node is not leader)
    with follower.client() as client:
        client.execute_command("orders.linger", 0.7)
    visit(browser, shops.url(follower), width)
    browser.shows("#slow-leader", f"run on the leader, so see node {leader.nid}")
    look("slow-follower")
    browser.click("#slow-leader a")
    browser.shows("#slow tr:first-child", "ORDERS.LINGER")
    assert browser.text("#name") == f"Node {leader.nid}" and not browser.text("#slow-leader")


def test_a_search_outlasts_a_reload(shop: PagedCluster, browser: Browser) -> None:
    (node,) = shop.nodes
    with node.client() as client, node.client(db=3) as other:
        client.mset({"a&b #1+é": 1, "other": 1})
        other.mset({"a&b #2+é": 1, "elsewhere": 1})
    visit(browser, shop.url(node), 1280)
    search(browser, "a&b #?+é")
    shows_keys(browser, "a&b #1+é")
    browser.click("#databases button:last-child")
    shows_keys(browser, "a&b #2+é")

    browser.evaluate("window.isOld = true")
    browser.call("Page.reload")
    eventually(lambda: not browser.evaluate("window.isOld") and browser.text("#keys"))
    shows_keys(browser, "a&b #2+é")
    assert browser.evaluate("byId('pattern').value") == "a&b #?+é"

    browser.evaluate("location.hash = 'match=oth*'")  # as if the reader had edited the address
    shows_keys(browser, "other")
    assert browser.evaluate("byId('pattern').value") == "oth*"


def test_with_tls_links_and_logins_lead_to_https(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node", hosts=[LOOPBACK])
    flags = f"--tls-cert-file {cert} --tls-key-file {key} --tls-ca-cert-file {authority.file}"
    (secret := tmp_path / "secret").write_text("0123456789abcdef" * 4)
    flags += f" --tls-auth-clients no --requirepass sesame --cluster-secret-file {secret}"
    with PagedCluster(tmp_path, 2) as shops, Browser(tmp_path / "b", trusting(cert)) as browser:
        first, second = shops.nodes
        members = ",".join(f"{node.nid}/{node.addr}" for node in shops.nodes)
        for node in shops.nodes:
            ports = ["--tls-port", str(node.port), "--http", f":{shops.http[node.nid]}"]
            node.start("-e", members, *ports, *flags.split(), *PATIENT)
        for port in shops.http.values():
            eventually(lambda port=port: ask(port, "/serving")[0] == 200, what=shops.tails)

        browser.logins += [("", "sesame")] * 3  # for http, https and the second node
        visit(browser, shops.url(first), 1280)  # its own host gets the figures over http
        browser.shows("#message", "use https")
        browser.click("#login")
        eventually(lambda: browser.evaluate("location.protocol") == "https:")
        browser.shows("#visitor", "Logged in as default")

        browser.shows(f"{cell(second, 1)} a", "Node")
        browser.click(f"{cell(second, 1)} a")
        browser.shows("#name", f"Node {second.nid}")
        assert browser.evaluate("location.protocol") == "https:"
        assert browser.errors == []


def test_a_restarted_follower_catches_up_and_keeps_the_old_times(
    shops: PagedCluster, browser: Browser, look: Look, width: int
) -> None:
    leader = shops.leader()
    follower, other = (node for node in shops.nodes if node is not leader)
    began = time.time() - 2  # the slow log has whole seconds
    with follower.client() as client:
        client.execute_command("DEL_NODE", other.nid)
        for _ in range(60):
            client.execute_command("settle", "account")
    visit(browser, shops.url(follower), width)
    browser.shows("#events", "members are")
    follower.kill()
    killed = time.time()
    follower.start(env={"SETTLE_SECONDS": "0.1"})  # only the replay is slow

    seen = set()

    def has_caught_up() -> bool:
        status, text, _ = ask(shops.http[follower.nid], "/status.json")
        if status == 200:
            shown = json.loads(text)
            seen.add(shown["health"]["headline"])
            seen.update(member["role"] for member in shown["members"])
        if "replaying" in browser.text("#health") and "shown" not in seen:
            assert browser.text("#health").startswith("Catching up")
            assert len(browser.texts("#members tr")) == 2  # and not those of the replayed past
            seen.add("shown")
            look("catching-up")
        return "Healthy" in seen

    eventually(has_caught_up, what=lambda: str(seen))
    assert "shown" in seen and not seen & {"Not in a cluster", "Majority lost", "down"}

    def times(selector: str) -> list[float]:
        dates = f"[...document.querySelectorAll('{selector} time')].map((one) => one.dateTime)"
        return [
            datetime.fromisoformat(one).timestamp()
            for one in browser.evaluate(f"{dates}.join()").split(",")
        ]

    browser.shows("#health", "Healthy")
    browser.shows("#slow", "SETTLE account")
    assert all(began < when < killed for when in times("#slow"))
    events = dict(zip(browser.texts("#events span"), times("#events"), strict=True))
    removal = events[f"members are {', '.join(sorted([leader.nid, follower.nid]))}"]
    (found,) = (when for text, when in events.items() if text.endswith("is the leader"))
    assert began < removal < killed < found
    assert min(events.values()) > began - WAIT_SECONDS  # those of the cluster's founding


def test_a_search_of_a_million_keys_takes_only_short_steps(
    shop: PagedCluster, browser: Browser
) -> None:
    """The slow log times each step. One pass over all keys would take 70 ms or more."""
    (node,) = shop.nodes
    with node.client() as client:
        for start in range(0, 1_000_000, 5000):
            client.mset({f"session:{number}": 1 for number in range(start, start + 5000)})
        client.config_set("slowlog-log-slower-than", 0)
        client.config_set("slowlog-max-len", 10_000)
        visit(browser, shop.url(node), 1280)
        search(browser, "*nothing*")
        browser.shows("#keys-message", "No key that you may read matches")
        search(browser, "session:765432")
        shows_keys(browser, "session:765432")
        entries = client.execute_command("SLOWLOG", "GET", 10_000)
    steps_us = sorted(entry[2] for entry in entries if entry[3] == ["status page"])
    assert len(steps_us) > 100
    assert steps_us[len(steps_us) * 9 // 10] < 10_000  # a busy host may stretch a few


def test_the_steps_of_a_search_leave_no_garbage(tmp_path: Path) -> None:
    """Garbage would start a collection, which walks all keys of the node at once."""
    with RaftNode("1", "127.0.0.1:0", folder=tmp_path) as node:
        node.call("set", "a", "1")
        step = node.engine.status.search_keys("default", 0, "*")
        gc.collect()
        gc.disable()
        try:
            for _ in range(500):
                assert step(0, 10).get(WAIT_SECONDS)["scanned"] == 1
            assert gc.collect() < 500
        finally:
            gc.enable()
