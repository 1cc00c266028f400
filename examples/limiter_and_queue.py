"""A sliding-window rate limiter and a delayed queue, as handlers instead of Lua scripts.

    pyraft-fast dev limiter_and_queue.py
    redis-cli -p 5010 allow logins:ann 5 60000    -> 1, up to five times in any minute
    redis-cli -p 5010 delay mails 2000 welcome    -> 1
    redis-cli -p 5010 claim mails                 -> "welcome", from two seconds later on
    redis-cli -p 5010 zrem mails welcome          -> 1: it is done, and will not be claimed again

Each command has one key, so the program also runs on several groups.
"""

from pyraft_fast import raft


@raft.write_handler
def allow(node: raft.RaftNode, key: raft.Key, limit: int, window_ms: int) -> int:
    """Counts a request and returns 1, or returns 0 if the window is full."""
    now_ms = round(node.now() * 1000)
    node.call("zremrangebyscore", key, 0, now_ms - window_ms)
    count = node.call("zcard", key)
    if count >= limit:
        return 0
    node.call("zadd", key, now_ms, f"{now_ms}:{count}")
    node.call("pexpire", key, window_ms)
    return 1


@raft.write_handler
def delay(node: raft.RaftNode, queue: raft.Key, delay_ms: int, *jobs: str) -> int:
    """Adds jobs that fall due later, and returns how many of them are new."""
    due_ms = round(node.now() * 1000) + delay_ms
    return sum(node.call("zadd", queue, "nx", due_ms, job) for job in jobs)


@raft.write_handler
def claim(
    node: raft.RaftNode, queue: raft.Key, count: int = 1, lease_ms: int = 30_000
) -> list[str]:
    """Returns jobs that are due. They fall due again after the lease, in case their worker dies."""
    now_ms = round(node.now() * 1000)
    jobs: list[str] = node.call("zrangebyscore", queue, 0, now_ms, "limit", 0, count)
    for job in jobs:
        node.call("zadd", queue, now_ms + lease_ms, job)
    return jobs


@raft.read_handler
def backlog(node: raft.RaftNode, queue: raft.Key) -> int:
    """Returns how many jobs are due."""
    return int(node.call("zcount", queue, 0, round(node.now() * 1000)))


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(handlers=[allow, delay, claim, backlog]).run())
