"""Real nodes in several groups."""

import contextlib
import socket
import subprocess
import sys

import redis

from pyraft_fast._native._routing import slot_of
from tests.e2e.cluster import GIVEN, LOOPBACK, ROOT, Cluster, eventually, free_port

UNFINISHED = ("queued", "copying", "frozen")
KEYS = [f"key{number}" for number in range(30)]


def ask(node, *words, **options):
    """Send a command, and return its raw reply."""
    with node.client(protocol=3, **options) as client:
        client.response_callbacks.clear()
        return client.execute_command(*words)


def tool(*words):
    command = [sys.executable, "-m", "pyraft_fast", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, cwd=ROOT, timeout=120)


class Groups:
    def __init__(self, folder, size, flags, options):
        self.folder, self.size, self.flags, self.options = folder, size, flags, options
        self.groups = []

    def __getitem__(self, number):
        """A running node of a group."""
        return self.groups[number].running()[0]

    def add(self, *flags, program=("-m", "pyraft_fast"), env=None):
        number = len(self.groups)
        group = Cluster(self.folder / f"group{number}", self.size, program)
        self.groups.append(group)
        seeds = ["--group-seeds", ",".join(node.addr for node in self.groups[0].nodes)]
        for node in group.nodes:
            members = ",".join(f"{one.nid}/{one.addr}" for one in group.nodes)
            given = [flag.format(port=node.port) for flag in (*self.flags, *flags)]
            node.start(
                "-e", members, "--group", str(number), *seeds * bool(number), *given, env=env
            )
        return group

    def ask(self, number, *words):
        return ask(self[number], *words, **self.options)

    def client(self, **options):
        options = {"decode_responses": True, "socket_timeout": 20, **self.options, **options}
        return redis.RedisCluster(LOOPBACK, self[0].port, **options)

    def wait_for_map(self, owners=1):
        """Wait until all nodes show the same map, in which at least `owners` groups have slots."""

        def agree():
            nodes = [node for group in self.groups for node in group.running()]
            maps = [ask(node, "RAFT.GROUPS", **self.options) for node in nodes]
            slots = [[(one["slots"], one["leader_id"]) for one in m if one["is_up"]] for m in maps]
            is_whole = len(slots[0]) == len(self.groups)
            is_spread = sum(bool(ranges) for ranges, _ in slots[0]) >= owners
            return is_whole and is_spread and all(one == slots[0] for one in slots)

        # A node refuses CLUSTER until it learns that its cluster has become a group.
        eventually(agree, what=self.tails, poll_seconds=0.1, ignoring=(redis.ResponseError,))

    def tails(self):
        return "\n".join(group.tails() for group in self.groups)

    def owner(self, key):
        for number in range(len(self.groups)):
            with contextlib.suppress(redis.exceptions.MovedError):
                self.ask(number, "EXISTS", key)
                return number
        raise AssertionError(f"no group serves {key}")

    def begin_move(self, source, target, first, last):
        node = self.ask(target, "CLUSTER", "MYID")
        self.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", node)

    def outcome(self, source, seconds=60):
        def ended():
            move = self.ask(source, "CLUSTER", "GETSLOTMIGRATIONS")[0]
            return move["state"] not in UNFINISHED and move

        return eventually(ended, seconds, self.tails, poll_seconds=0.05)

    def move(self, key):
        """Move a key's slot to the other of two groups, and return that group."""
        source = self.owner(key)
        self.begin_move(source, 1 - source, slot_of(key), slot_of(key))
        assert self.outcome(source)["state"] == "success", self.tails()
        return 1 - source


@contextlib.contextmanager
def groups(folder, count, *flags, size=1, **options):
    """Groups that have their shares of the slots. `options` are for clients."""
    made = Groups(folder, size, flags, options)
    try:
        for _ in range(count):
            made.add("--groups", str(count))
        if count:
            made.wait_for_map(count)
        yield made
        for group in made.groups:
            assert not any("Traceback" in node.text() for node in group.nodes), made.tails()
    finally:
        for group in made.groups:
            group.cleanup()


def free_ports(count):
    """The first of `count` consecutive free ports."""
    while True:
        first = free_port()
        rest = range(first + 2, first + count)
        try:
            for port in rest:
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        if GIVEN.isdisjoint(rest):
            GIVEN.update(rest)
            return first
