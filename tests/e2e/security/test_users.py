"""Users created on one of three nodes exist on all, and survive a restart from a snapshot."""

from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import WAIT_SECONDS, Cluster, cluster, eventually
from tests.support.manual import blocks


@pytest.fixture
def three(tmp_path):
    with cluster(tmp_path, 3, "--digests", "all") as made:
        yield made


def is_shut_out(client: redis.Redis) -> bool:
    try:
        client.ping()
    except redis.ConnectionError, redis.AuthenticationError:
        return True
    return False


def test_users_are_on_every_node_and_outlast_a_start(three: Cluster, tmp_path: Path) -> None:
    first, second, third = three.nodes
    with first.client() as admin:
        eventually(lambda: admin.set("app:1", 1))
        for name in ("app", "gone"):
            rules = ["on", ">pa55word", "~app:*", "+@all", "-@dangerous"]
            assert admin.execute_command("acl", "setuser", name, *rules)
            for node in three.nodes:  # known at once on every node
                with node.client(username=name, password="pa55word") as client:
                    assert client.get("app:1") == "1"
                    with pytest.raises(redis.exceptions.NoPermissionError):
                        client.get("other")
                    script = "redis.call('incr', 'app:n'); return redis.pcall('incr', 'other')"
                    with pytest.raises(redis.ResponseError, match="ACL failure in script"):
                        client.eval(script, 0)
        staying = third.client(username="gone", password="pa55word", single_connection_client=True)
        assert staying.ping()
        assert admin.execute_command("acl", "deluser", "gone") == 1
        eventually(lambda: is_shut_out(staying))
        staying.close()
        assert admin.get("app:n") == "6"
    with second.client() as client:
        client.execute_command("checkpoint")
    assert second.stop() == 0
    second.start()
    with eventually(lambda: second.client(username="app", password="pa55word")) as client:
        assert eventually(lambda: client.get("app:1")) == "1"
    # The nodes still run, so a temporary file may be renamed between listing and reading it.
    held = eventually(lambda: {p: p.read_bytes() for p in tmp_path.rglob("*") if p.is_file()})
    assert len(held) > 6
    assert not [path for path, content in held.items() if b"pa55word" in content]


@pytest.mark.long
def test_the_advice_for_a_lock_out_keeps_the_majority(three: Cluster, nodes, tmp_path) -> None:
    three.wait_ready()
    leader = three.leader()
    three.follower().kill()
    leader.client().execute_command("acl", "setuser", "default", "off")
    (unlocking,) = blocks("troubleshooting.md", "python")
    (program := tmp_path / "unlock.py").write_text(unlocking)
    spare = nodes("4", program=[str(program)]).start("--observer", "-e", leader.addr)
    assert spare.process.wait(WAIT_SECONDS) == 0, spare.text()
    eventually(lambda: leader.client().execute_command("del_node", 4), what=three.tails)
    assert leader.client().set("key", "value")
