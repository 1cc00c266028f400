"""A name may change its meaning between the parsing of a command and its run."""

from pathlib import Path
from typing import Any

from pyraft_fast._commands.acl.renames import translate
from pyraft_fast._native._raw_text import RawText, has_raw
from pyraft_fast._store.words import raw
from tests.support.long_words import BINARY
from tests.unit.server.fake import running, service


def parsed_set() -> list[Any]:
    return ["set", "k", RawText(raw(BINARY))]


def test_a_handler_that_has_just_replaced_a_built_in_command_gets_str(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        rows: Any = service(node).replica.agreement.dispatch_table
        words = parsed_set()
        rows.value_filter.apply(words)
        assert has_raw(words)
        node.worker.handler["set"] = [lambda _, words: type(words[2]).__name__, "we", 2, 2]
        assert client.ask("set k v") == "str"
        assert node.in_loop(lambda: rows.find_logged(0, "set").function(node, words)) == "str"
        rows.value_filter.apply(words)
        assert not has_raw(words)


def test_a_command_that_has_been_given_the_name_of_another_gets_str() -> None:
    words = parsed_set()
    translate({"set": "sadd"}, words)
    assert words == ["sadd", "k", BINARY]
    assert not has_raw(words)
