"""Redis clients reach a test cluster through `url`, or after `replace`."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest
import redis
import redis.asyncio
from fastapi import FastAPI, HTTPException
from fastapi.testclient import TestClient

from pyraft_fast import raft
from pyraft_fast.ready import Config
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import eventually, free_port


@pytest.fixture(params=[2, 3])
def client(cluster, request):
    with redis.from_url(cluster.url, decode_responses=True, protocol=request.param) as client:
        yield client


def test_a_session_expires_by_the_clock_of_the_cluster(cluster, client):
    client.set("session", "ann", ex=3600)
    cluster.pass_time(3599)
    assert client.get("session") == cluster.send("get", "session") == "ann"
    cluster.pass_time(2)
    assert client.get("session") is None


def test_transactions_scripts_locks_and_machines_work(cluster, client):
    assert client.pipeline().incr("hits").expire("hits", 60).execute() == [1, True]
    assert client.register_script("return redis.call('incr', KEYS[1])")(["hits"]) == 2
    with client.pipeline() as watching:
        watching.watch("hits")
        cluster.send("incr", "hits")
        watching.multi()
        with pytest.raises(redis.WatchError):
            watching.incr("hits").execute()
    with client.lock("report", timeout=5):
        assert not client.lock("report").acquire(blocking=False)
    cluster[Config].set("banner", "sale")
    assert client.execute_command("config.set", "banner", "none") == 2
    assert client.ping() and "redis_version" in client.info()


def test_a_long_pipeline_with_large_answers_does_not_hang(client):
    pipeline = client.pipeline(transaction=False)
    for _ in range(100):
        pipeline.set("page", "x" * 100_000).get("page")
    assert sum(map(len, pipeline.execute()[1::2])) == 100 * 100_000


def test_a_subscriber_hears_the_test(cluster, client):
    with client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=5)["type"] == "subscribe"
        cluster.send("publish", "news", "sale")
        assert subscriber.get_message(timeout=5)["data"] == "sale"
        assert client.pipeline().set("a", 1).publish("news", "over").execute() == [True, 1]
        assert subscriber.get_message(timeout=5)["data"] == "over"
        client.eval("return redis.call('publish', 'news', 'again')", 0)
        assert subscriber.get_message(timeout=5)["data"] == "again"


def test_a_blocking_command_waits_for_a_write_or_times_out(cluster, client):
    before = cluster.now
    assert client.blpop("jobs", 0.05) is None
    assert 0.05 <= (cluster.now - before).total_seconds() < 1
    with ThreadPoolExecutor(1) as pool:
        popped = pool.submit(client.blpop, "jobs", 60)
        eventually(lambda: client.info("clients")["blocked_clients"] == 1)
        cluster.send("rpush", "jobs", "mail")
        assert [*popped.result()] == ["jobs", "mail"]


def test_a_client_outlives_faults(cluster, client):
    for fault in (cluster.change_leader, cluster.restart, cluster.change_leader):
        client.incr("hits")
        fault()
    with cluster.cut(2, 3), pytest.raises(redis.RedisError):
        client.get("hits")
    assert client.get("hits") == "3"


def test_many_threads_lose_no_write(client):
    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(client.incr, ["hits"] * 200)) == [*range(1, 201)]


def test_a_route_with_an_asyncio_client_is_rate_limited(cluster):
    limiter = redis.asyncio.Redis(port=free_port(), password="secret")

    @asynccontextmanager
    async def lifespan(app):
        yield
        await limiter.aclose()

    app = FastAPI(lifespan=lifespan)

    @app.get("/")
    async def home() -> None:
        count, _ = await limiter.pipeline().incr("ann").expire("ann", 60, nx=True).execute()
        if count > 2:
            raise HTTPException(429)

    cluster.replace(limiter)
    with TestClient(app) as web:
        assert [web.get("/").status_code for _ in range(3)] == [200, 200, 429]
        cluster.pass_time(61)
        assert web.get("/").status_code == 200


def test_an_asyncio_client_works_in_the_thread_of_the_test(cluster):
    async def count():
        async with redis.asyncio.from_url(cluster.url) as client:
            return await asyncio.gather(*(client.incr("hits") for _ in range(5)))

    assert sorted(asyncio.run(count())) == [1, 2, 3, 4, 5]


def test_a_replaced_client_keeps_its_database_and_gets_its_pool_back():
    client = redis.Redis(port=free_port(), db=2, decode_responses=True)
    pool = client.connection_pool
    for _ in range(2):
        with Cluster(nodes=1) as cluster:
            cluster.replace(client)
            assert (client.incr("hits"), client.get("hits")) == (1, "1")
            assert cluster.send("get", "hits") is None
            address = urlsplit(cluster.url)
            client.close()
        assert client.connection_pool is pool
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((address.hostname, address.port))


def test_replace_names_the_url_for_other_clients(cluster):
    with pytest.raises(TypeError, match=r"cluster\.url"):
        cluster.replace(object())


@raft.read_handler
def failing(node):
    pytest.fail("the handler has failed")


def test_a_failed_assertion_in_a_handler_reaches_the_test():
    with Cluster(handlers=[failing], nodes=1) as cluster, redis.from_url(cluster.url) as client:
        with pytest.raises(redis.RedisError):
            client.execute_command("failing")
        eventually(lambda: cluster._port.errors)
        with pytest.raises(pytest.fail.Exception, match="the handler has failed"):
            cluster.check()
