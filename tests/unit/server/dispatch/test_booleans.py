"""Booleans in the arguments and answers of handlers."""

import pytest

from pyraft_fast import raft
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster

pytestmark = pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")


def test_a_parameter_can_be_a_bool():
    @raft.write_handler
    def drop(node, force: bool = False):
        return repr(force)

    with Cluster(handlers=[drop], nodes=1) as cluster:
        answers = [cluster.send("drop", word) for word in (1, "0", "True", "false")]
        assert answers == ["True", "False", "True", "False"]
        assert (cluster.send("drop"), cluster.command("drop", True)) == ("False", "True")
        assert cluster.node.call("drop", True) == "True"
        with pytest.raises(CommandError, match="force must be 1, 0, true or false, not 'no'"):
            cluster.send("drop", "no")


@pytest.mark.parametrize("decorate", [raft.read_handler, raft.write_handler])
def test_an_inner_true_is_warned_of_once_and_the_advice_works(decorate, caplog):
    @decorate
    def user(node, follows_advice: bool):
        answer = {"active": True, "flags": [False]}
        return raft.with_booleans(answer) if follows_advice else answer

    with Cluster(handlers=[user], nodes=1) as cluster:
        assert repr(cluster.send("user", 1)) == "{'active': True, 'flags': [False]}"
        assert "with_booleans" not in caplog.text
        for _ in range(2):
            assert cluster.send("user", 0) == {"active": "OK", "flags": [0]}
        assert caplog.text.count("raft.with_booleans(answer)") == 1


def test_assigning_the_same_bool_over_a_deadline_is_refused():
    @raft.write_handler
    def ban(node, key: raft.Key):
        node.data[key] = True

    with Cluster(handlers=[ban], nodes=1) as cluster:
        cluster.send("ban", "ann")
        cluster.send("expire", "ann", 60)
        with pytest.raises(RuntimeError, match="has a deadline"):
            cluster.send("ban", "ann")
