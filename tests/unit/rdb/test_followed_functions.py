"""`import --follow` keeps the cluster's function libraries in step with the source's."""

from typing import Any

from pyraft_fast._rdb.payload import dump_libraries
from pyraft_fast._tools.data.rounds import Copier
from tests.unit.rdb.local import LocalTarget


def library(name: str, function: str) -> str:
    return f"#!lua name={name}\nredis.register_function('{function}', function() return 1 end)"


class Source:
    """A server with libraries and no keys."""

    database = None

    def __init__(self) -> None:
        self.libraries: list[str] = []

    def ask(self, *words: Any) -> bytes:
        return b""

    def ask_all(self, commands: Any) -> list[bytes]:
        return [dump_libraries(code.encode() for code in self.libraries)]


def test_deleted_libraries_are_deleted_and_the_clusters_own_are_kept() -> None:
    source, target = Source(), LocalTarget()
    target.run("function", "load", library("own", "mine"))
    copier = Copier(source, target, lambda *_: None)
    for functions in ({"a": "f", "b": "g"}, {"b": "g", "renamed": "f"}, {}):
        source.libraries = [library(*one) for one in functions.items()]
        copier.round()
        assert target.refusals == {}
        assert target.node.store.libraries.known.keys() == {"own", *functions}


def test_library_that_cannot_be_loaded_does_not_cost_the_others() -> None:
    target, codes = LocalTarget(), [library("a", "f"), "#!lua name=b\nnosuch()", library("c", "g")]
    target.put_functions(dump_libraries(code.encode() for code in codes))
    assert target.node.store.libraries.known.keys() == {"a", "c"}
    assert "nosuch" in target.refusals[0, "(functions)"]
