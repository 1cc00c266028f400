"""Booleans in the arguments and answers of handlers."""

import pytest

from pyraft_fast import raft
from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._native._resp import encode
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
def test_true_is_ok_alone_and_a_boolean_inside_an_answer(decorate):
    @decorate
    def user(node, form: str):
        answers = {"alone": True, "wrapped": raft.with_booleans(True)}
        return answers.get(form, {"active": True, "flags": [*range(200), True, False]})

    with Cluster(handlers=[user], nodes=1) as cluster:
        assert cluster.send("user", "alone") == "OK"
        assert cluster.send("user", "wrapped") is True
        answer = cluster.send("user", "inside")
        assert repr((answer["active"], answer["flags"][-2:])) == "(True, [True, False])"


@pytest.mark.parametrize(("level", "encoded"), [(11, b"+OK\r\n"), (12, b"#t\r\n")])
def test_a_script_of_an_old_entry_sees_an_inner_true_as_it_did(level, encoded):
    begin_entry(level)
    try:
        assert encode([True], 3) == b"*1\r\n" + encoded
    finally:
        end_entry()


def test_assigning_the_same_bool_over_a_deadline_is_refused():
    @raft.write_handler
    def ban(node, key: raft.Key):
        node.data[key] = True

    with Cluster(handlers=[ban], nodes=1) as cluster:
        cluster.send("ban", "ann")
        cluster.send("expire", "ann", 60)
        with pytest.raises(RuntimeError, match="has a deadline"):
            cluster.send("ban", "ann")
