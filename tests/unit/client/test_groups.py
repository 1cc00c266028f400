"""In a sharded cluster, the client chooses the group that can answer a command."""

from pyraft_fast.client._groups import MACHINE, guess_slot


def test_a_machine_is_looked_at_in_group_0_whatever_the_slot_of_its_name() -> None:
    assert guess_slot(["GET", "billing"], 1) == 12682
    assert guess_slot(["RAFT.STATE", "billing"], 1) == MACHINE
