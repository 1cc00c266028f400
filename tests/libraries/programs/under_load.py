"""Runs one library with 50 clients at the ports in PORTS, and prints what they saw as JSON."""

import json
import os
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import dramatiq
import limits
import pottery
import redis
import redis_lock
import throttled
from dramatiq.brokers.redis import RedisBroker

PORTS = [int(port) for port in os.environ["PORTS"].split(",")]
CLIENTS, CALLS, LIMIT = 50, 10, 100


def url(port):
    return f"redis://127.0.0.1:{port}"


def together(connect):
    """Give each client the function that `connect(port)` returns, and sum up their results."""
    start = threading.Barrier(CLIENTS)

    def run(number):
        call = connect(PORTS[number % len(PORTS)])
        start.wait(60)
        return sum(call() for _ in range(CALLS))

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(run, range(CLIENTS)))


def limits_window():
    def connect(port):
        storage = limits.storage.storage_from_string(url(port))
        limiter = limits.strategies.MovingWindowRateLimiter(storage)
        return lambda: limiter.hit(limits.RateLimitItemPerHour(LIMIT), "ann")

    return {"allowed": together(connect)}


def throttled_bucket():
    def connect(port):
        quota = throttled.per_duration(timedelta(days=7), LIMIT, burst=LIMIT)
        store = throttled.RedisStore(server=url(port))
        limiter = throttled.Throttled(using="token_bucket", quota=quota, store=store)
        return lambda: not limiter.limit("ann").limited

    return {"allowed": together(connect)}


def count_under(new_lock):
    """Read a counter and write it back. Two holders at once would lose an increment."""

    def connect(port):
        client = redis.from_url(url(port), socket_timeout=120)

        def increment():
            with new_lock(client):
                return client.set("count", int(client.get("count") or 0) + 1)

        return increment

    together(connect)
    return {"count": int(redis.from_url(url(PORTS[0])).get("count"))}


def dramatiq_jobs():
    runs = Counter()
    lock = threading.Lock()

    def note(name):
        with lock:
            runs[name] += 1

    brokers = {port: RedisBroker(url=url(port)) for port in PORTS}
    actors = {port: dramatiq.actor(note, broker=broker) for port, broker in brokers.items()}
    workers = [dramatiq.Worker(broker, worker_threads=8) for broker in brokers.values()]
    for worker in workers:
        worker.start()

    together(lambda port: lambda: bool(actors[port].send(os.urandom(8).hex())))
    brokers[PORTS[0]].join("default", timeout=120_000)
    for worker in workers:
        worker.stop()
    return {"jobs": len(runs), "runs": runs.total()}


LIBRARIES = {
    "limits": limits_window,
    "throttled-py": throttled_bucket,
    "redis-py": lambda: count_under(lambda client: client.lock("lock", 60, sleep=0.01)),
    "python-redis-lock": lambda: count_under(lambda client: redis_lock.Lock(client, "lock", 60)),
    "pottery": lambda: count_under(
        lambda client: pottery.Redlock(key="lock", masters={client}, auto_release_time=60)
    ),
    "dramatiq": dramatiq_jobs,
}

if __name__ == "__main__":
    print(json.dumps(LIBRARIES[sys.argv[1]]()))
