"""Data stay exact, with their types, through all that can happen to a cluster.

Between the procedures, random commands are compared with Redis, and generated handlers with plain
Python. After each, all data on every node are compared.
"""

import random
import shutil
from contextlib import ExitStack

import pytest

from pyraft_fast._storage import snapshot
from pyraft_fast._storage.names import NodeFile
from tests.e2e.cluster import PATIENT, Cluster, connect, eventually
from tests.e2e.exact_data.commands import ROUTES, collections_of, content_of, send
from tests.e2e.exact_data.programs import (
    FIELD_COUNTS,
    LARGE_FIELD_COUNT,
    STEPS,
    TAG,
    PlainNode,
    draw_program,
)
from tests.e2e.groups.nodes import groups, tool
from tests.support.thresholds import as_source, draw_counter, draw_thresholds
from tests.unit.commands.conftest import redis_client  # noqa: F401

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

RECORDS = {f"{TAG}:record:{count}:{twin}": count for count in FIELD_COUNTS for twin in "ab"}
LARGE, QUEUE = f"{TAG}:large", f"{TAG}:queue"
REPAIR_SECONDS = 30
LAUNCHER = """
from program import HANDLERS, raft
raise SystemExit(raft.make_default_node(handlers=HANDLERS).run())
"""


def raw_client(port):
    client = connect(port, decode_responses=False, socket_timeout=60)
    client.response_callbacks.clear()
    return client


def run_tool(*words):
    ended = tool(*words)
    assert ended.returncode == 0, ended.stdout + ended.stderr


class Workload:
    """Writes to a cluster and to the two references."""

    def __init__(self, rng, path, reference, is_long):
        self.rng, self.reference, self.is_long = rng, reference, is_long
        self.plain = PlainNode(path)
        self.collections = collections_of(rng, is_long)
        self.shared = []  # the places of parts that were also put somewhere else

    def send(self, client, commands):
        route = self.rng.choice(ROUTES)
        expected = send(self.reference, "plain", commands)
        replies = send(client, route, commands)
        for words, reply, wanted in zip(commands, replies, expected, strict=True):
            if reply != wanted:  # pytest would take minutes to explain an `assert` on long values
                pytest.fail(f"{words!s:.200}, sent as {route}: {reply!r:.200}, not {wanted!r:.200}")

    def call(self, client, name, *arguments):
        self.plain.run(name, arguments, client.execute_command(name, *arguments))

    def fill(self, cluster):
        with raw_client(cluster.leader().port) as client:
            for key, count in {**RECORDS, LARGE: LARGE_FIELD_COUNT}.items():
                self.call(client, "create", key, count)
            self.change_records(client)
            for collection in self.collections:
                self.send(client, collection.filling())

    def change(self, cluster):
        with raw_client(self.rng.choice(cluster.running()).port) as client:
            self.change_records(client)
            client.execute_command("crowd_out", f"{TAG}:crowd")
            for collection in self.collections:
                for _ in range(8 if collection.kind == "list" else 2):
                    self.send(client, collection.changes())

    def change_records(self, client):
        rng = self.rng
        while self.shared:
            self.call(client, "add_item", *self.shared.pop())
        for number in rng.sample(range(STEPS), STEPS):
            one, other = rng.choices(list(RECORDS), k=2)
            self.call(client, f"step{number}", one, other, QUEUE, rng.randrange(1000))
        for count in FIELD_COUNTS:
            self.share(client, *(key for key in RECORDS if RECORDS[key] == count))
        if self.is_long:
            self.share(client, LARGE, LARGE)

    def share(self, client, one, other):
        number = self.rng.randrange(1000)
        self.call(client, "share", one, other, number)
        self.shared.append((one, number))

    def compare(self, cluster):
        keys = self.reference.execute_command("keys", "*")
        contents = {key: content_of(self.reference, key) for key in keys}
        records = {key.encode(): ascii(value).encode() for key, value in self.plain.data.items()}
        for node in cluster.nodes:
            with raw_client(node.port) as client:
                assert not set(client.execute_command("keys", "*")) ^ {*contents, *records}
                shown = dict(zip(records, client.execute_command("show", *records), strict=True))
                wrong = [key for key in records if shown[key] != records[key]]
                wrong += [key for key in contents if content_of(client, key) != contents[key]]
            assert not wrong, f"these keys are wrong on node {node.nid}"
            assert node.info()["raft_repairs_uncleared"] == "0", cluster.tails()


def restart_from_snapshot(cluster):
    node = cluster.follower()
    with node.client() as client:
        client.save()
    node.kill()
    node.start()


def age(node, rng):
    """Give the snapshot on which a restored cluster will be founded a high index and term."""
    path = NodeFile.LOAD.path(str(node.folder), node.nid)
    meta = snapshot.read_meta(path)._replace(index=draw_counter(rng), term=draw_counter(rng))
    snapshot.write_snapshot(path, meta, list(snapshot.read_items(path)))


def kill_leader(cluster):
    node = cluster.leader()
    node.kill()
    node.start()


def empty_follower(cluster):
    node = cluster.follower()
    node.kill()
    with cluster.leader().client() as client:
        client.execute_command("del_node", node.nid)
    shutil.rmtree(node.folder)
    node.start()


def repair_twice(cluster):
    key = f"{TAG}:mistake"

    def ask(*words):
        with cluster.leader().client() as client:
            return client.execute_command(*words)

    def repairs():
        return {int(node.info()["raft_repairs_uncleared"]) for node in cluster.nodes}

    ask("create", key, 200)
    for count in (1, 2):
        ask("differ", key, 100 + count, cluster.follower().nid)
        eventually(lambda count=count: repairs() == {count}, REPAIR_SECONDS, f"repair {count}")
        cluster.wait_ready()
    ask("del", key)
    ask("raft.repair", "clear")


@pytest.mark.parametrize(
    ("seed", "is_long", "is_lowered"),
    [
        pytest.param(0, False, True, marks=pytest.mark.smoke),
        *(pytest.param(seed, True, False, marks=pytest.mark.long) for seed in (1, 2, 3)),
        *(pytest.param(seed, False, True, marks=pytest.mark.long) for seed in (4, 5, 6, 7)),
    ],
)
def test_data_stay_exact(tmp_path, monkeypatch, redis_client, seed, is_long, is_lowered):  # noqa: F811
    """The oracles are a real Redis for commands and plain Python for handlers. The same data go
    through restarts, a restore, an import and a move, and are compared after each."""
    rng = random.Random(seed)
    path, size = tmp_path / "program.py", 3 if is_long else 1
    path.write_text(draw_program(rng))
    lowered = draw_thresholds(seed) if is_lowered else {}
    launcher = tmp_path / "launcher.py"
    launcher.write_text(as_source(lowered) + LAUNCHER)
    program = [str(launcher)]
    if is_lowered and seed % 2:
        monkeypatch.setenv("PYRAFT_FAST_PLAIN", "1")
    with ExitStack() as stack:
        reference = stack.enter_context(raw_client(redis_client.get_connection_kwargs()["port"]))
        reference.flushall()
        stack.callback(reference.flushall)
        workload = Workload(rng, path, reference, is_long)

        def go_on(cluster):
            workload.change(cluster)
            workload.compare(cluster)

        def back_up(cluster, name):
            run_tool("backup", cluster.leader().addr, tmp_path / name)
            cluster.cleanup()
            return tmp_path / name

        first = Cluster(tmp_path / "first", 3, program)
        stack.callback(first.cleanup)
        workload.fill(first.start(*PATIENT))
        procedures = [restart_from_snapshot, kill_leader, empty_follower, *[repair_twice] * is_long]
        for procedure in rng.sample(procedures, len(procedures)):
            procedure(first)
            first.wait_ready()
            go_on(first)

        restored = Cluster(tmp_path / "restored", size, program)
        stack.callback(restored.cleanup)
        backup = back_up(first, "first.backup")
        for node in restored.nodes:
            run_tool("restore", backup, "-i", node.nid, "--dir", node.folder)
            age(node, random.Random(seed))
        with restored.start(*PATIENT).leader().client() as client:
            # With such an index it does not count as new, so it does not raise its level itself.
            eventually(lambda: client.execute_command("raft.upgrade"))
        go_on(restored)
        assert int(restored.leader().info()["raft_commit_index"]) > 2**20

        backup = back_up(restored, "restored.backup")
        grouped = stack.enter_context(groups(tmp_path, 0, *PATIENT, size=size))
        source, target = (grouped.add(program=program) for _ in range(2))
        grouped.wait_for_map()
        run_tool("import", backup, "--to", source.leader().addr)
        go_on(source)
        grouped.move(TAG)
        grouped.wait_for_map(2)
        go_on(target)
