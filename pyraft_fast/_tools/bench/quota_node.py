"""A node with the logic of the scripts in `workloads`, as handlers and as a machine."""

from typing import Any

from pyraft_fast import Machine, raft, write
from pyraft_fast._tools.bench.workloads import QUOTA_MAX


def charge(node: Any, words: list[str]) -> int:
    """CHARGE key amount: add to a quota and return its new total, or -1 if that is too much."""
    used = int(node.data.get(words[1], 0)) + int(words[2])
    if used > QUOTA_MAX:
        return -1
    node.data[words[1]] = used
    return used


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


class Quota(Machine):
    """Provides QUOTA.CHARGE."""

    used: dict[str, int]

    @write
    def charge(self, key: str, amount: int) -> int:
        used = self.used.get(key, 0) + amount
        if used > QUOTA_MAX:
            return -1
        self.used[key] = used
        return used


def main() -> int:
    """Run the node until it is stopped."""
    node = raft.make_default_node(machines=[Quota], handlers=[allow])
    node.worker.handler["charge"] = [charge, "we", 2, 2]
    return node.run()


if __name__ == "__main__":
    raise SystemExit(main())
