"""At level 9, handlers do exactly what release 0.9 has made of them, mistakes included."""

import random
from contextlib import ExitStack, suppress

import pytest
import redis

from tests.e2e.cluster import PATIENT, Cluster
from tests.e2e.released import PREVIOUS, released
from tests.unit.handlers.generated import HEAD, draw_commands, draw_handler

PROGRAM = """
from pyraft_fast import raft

@raft.version(1)
@raft.write_handler
def run(node, source: str):
    names = {}
    exec(source, names)
    node.data["answer"] = ascii(names["handler"](node))

@raft.read_handler
def contents(node):
    return ascii(node.data)

raise SystemExit(raft.make_default_node(handlers=[run, contents]).run())
"""
# Level 10 changes the result of each of these.
STATEMENTS = (
    "bank = node.data['bank']; bank.update(dict.fromkeys(bank, Decimal(1)))",
    "node.data['ticket']['events'].append(date.min)",
    "node.call('copy', 'ticket', 'twin', 'replace')",
    "node.call('restore', 'twin', 0, node.call('dump', 'ticket'), 'replace')",
    "node.data['ticket']['events'].pop()",
    "node.data['n'] = 1; node.call('incr', 'n')",
    "return node.set_ttl('none', node.now() + 999), node.random.random()",
    "node.set_ttl('n', node.now()); node.check_ttl('n'); return node.data['n']",
    "node.call('tmk', 'tree'); node.call('hset', 'tree', 'a', 1)",
    "node.call('tset', 'ticket', 'a', 1)",
    "for item in node.data['long']: node.data['long'].pop()",
)
FILL = "node.data.update(bank=dict.fromkeys(range(99), 1), ticket={'events': [0] * 100})"


def write(rng, client):
    client.rpush("long", *range(10_100))
    sources = [draw_handler(rng) for _ in range(300)]
    for source in [*sources, *(f"{HEAD}    {line}" for line in (FILL, *STATEMENTS))]:
        for words in draw_commands(rng, client.keys()):
            client.execute_command(*words)
        with suppress(redis.ResponseError):
            client.execute_command("run", source)


@pytest.mark.parametrize("seed", range(3))
def test_a_replay_and_a_mixed_cluster_have_the_results_of_0_9(tmp_path, seed):
    """The oracle is a leader that runs release 0.9. A follower with today's code replays its log,
    and must reach the same data without a repair."""
    (tmp_path / "program.py").write_text(PROGRAM)
    rng, made = random.Random(seed), Cluster(tmp_path, 3, [str(tmp_path / "program.py")])
    with ExitStack() as stack:
        stack.callback(made.cleanup)
        for node in made.nodes:
            node.env = released(PREVIOUS[9])
        made.start("--digests", "all", *PATIENT)
        old, new = made.leader(), made.follower()
        client = stack.enter_context(old.client())
        write(rng, client)

        new.kill()
        new.env = {}
        new.start()
        made.wait_ready()
        write(rng, client)

        contents = stack.enter_context(new.client()).execute_command("contents")
        assert contents == client.execute_command("contents")
        assert "'bank': {98: 1}" in contents, "0.9 deletes these accounts"
        assert "getting the data from the other nodes" not in new.text()
        assert new.info()["raft_repairs_uncleared"] == "0"
