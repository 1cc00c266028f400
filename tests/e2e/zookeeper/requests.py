"""Random requests on a few paths, so that they often meet."""

from random import Random

from tests.e2e.zookeeper import protocol as zk

PATHS = ["/a", "/a", "/b", "/a/x", "/a/y", "/b/x", "/a/x/é"]
BAD_PATHS = ["/a/", "/a/.", "/a/..", "/a/\x01", "/a/\U0001f600"]
ANN = "ann:7RJfAeIvrl4zdj6sS2fXrQHDvHM="  # the digest of ann:secret
ACLS = [
    *[zk.OPEN] * 12, [(31, "auth", ""), (1, "world", "anyone")], [(27, "world", "anyone")],
    [(17, "world", "anyone"), (31, "digest", ANN)], [], [(31, "world", "bob")],
    [(31, "digest", "ann")], [(31, "unknown", "")],
]  # fmt: skip


def random_write(rng: Random, root: str, in_multi: bool = False) -> zk.Request:
    path = root + rng.choice(PATHS if rng.random() < 0.97 else BAD_PATHS)
    data, version = rng.choice([None, b"", rng.randbytes(5)]), rng.choice([-1, -1, -1, 0, 1])
    flags = rng.choice([0, 0, 0, 0, 0, 1, 1, 2, 3, 4])
    if flags & zk.SEQUENTIAL:
        path = rng.choice([f"{root}/b/", f"{root}/n-"])
    acl = rng.choice(ACLS)
    if rng.random() < 0.05:
        return zk.create_ttl(path, rng.choice([10**9, 10**9, 0, 2**40]), 6 if flags & 2 else 5)
    return rng.choice(
        [
            *[zk.create(path, data, flags, acl, 1 if in_multi else rng.choice([1, 15]))] * 2,
            zk.delete(path, version),
            zk.put(path, data, version),
            zk.check(path, version) if in_multi else zk.set_acl(path, acl, version),
        ]
    )


def random_request(rng: Random, root: str) -> zk.Request:
    """Every ACL lets everybody read: ZooKeeper 3.8.0 notifies even watchers who may not."""
    path, watch, luck = root + rng.choice(["", *PATHS]), rng.random() < 0.7, rng.random()
    if luck < 0.4:
        return random_write(rng, root)
    if luck < 0.55:
        return zk.multi(*(random_write(rng, root, True) for _ in range(rng.randrange(4))))
    if luck < 0.56:
        return zk.add_watch(f"{root}/a", True) if watch else zk.add_watch(f"{root}/b", False)
    if luck < 0.6 and path not in (f"{root}/a", f"{root}/b"):
        return zk.find_watches(path, rng.randint(1, 3), watch)
    if path in (f"{root}/a", f"{root}/b"):
        watch = False  # 3.8.0 keeps only one kind of watch per path and client
    reads = [zk.exists(path, watch), zk.get(path, watch), zk.get_acl(path)]
    reads += [zk.count_descendants(path), zk.ephemerals(path)]
    reads += [zk.multi_read(zk.get(path, watch), zk.children(f"{root}/a/x"), zk.get(f"{root}/no"))]
    return rng.choice([*reads, zk.children(path, watch), zk.children(path, watch, 12)])
