"""Scripts loaded on one of three nodes run on another, and survive a restart from a snapshot."""

import pytest

from tests.process.cluster import Cluster, cluster, eventually

ADD = """
for _, word in ipairs(ARGV) do redis.call('rpush', KEYS[1], word .. math.random(1000000)) end
return redis.call('llen', KEYS[1])
"""
LIBRARY = f"#!lua name=lists\nredis.register_function('add', function(KEYS, ARGV) {ADD} end)"


@pytest.fixture
def three(tmp_path):
    with cluster(tmp_path, 3) as made:
        yield made


@pytest.mark.process
def test_a_script_is_known_and_does_the_same_on_every_node(three: Cluster) -> None:
    first, second, third = three.nodes
    with first.client() as client:
        sha = eventually(lambda: client.script_load(ADD))
        client.function_load(LIBRARY)
    with second.client() as client:
        assert client.evalsha(sha, 1, "list", "a", "b") == 2
        client.execute_command("checkpoint")
    assert second.stop() == 0
    second.start()
    with second.client() as client:
        assert eventually(lambda: client.evalsha(sha, 1, "list", "c")) == 3
        assert client.fcall("add", 1, "list", "d") == 4
        held = client.lrange("list", 0, -1)
    for node in (first, third):
        with node.client() as client:
            assert client.lrange("list", 0, -1) == held
