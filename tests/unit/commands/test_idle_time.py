"""A handler that asks for an idle time must get the same answer on old and new nodes."""

from pyraft_fast._store.rules import UNKNOWN_IDLE_TIMES
from tests.unit.commands.fake_node import at_level


def test_the_log_refuses_an_unknown_idle_time_only_once_all_nodes_do() -> None:
    old, new = at_level(UNKNOWN_IDLE_TIMES - 1), at_level(UNKNOWN_IDLE_TIMES)
    for node in (old, new):
        node.run("set", "a", "1")
    assert old.ask("object", "idletime", "a") == 0
    assert "only under an LRU policy" in str(new.ask("object", "idletime", "a"))
