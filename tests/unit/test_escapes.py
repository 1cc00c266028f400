"""Users' stored text stays text when a tool or a log shows it."""

import pytest

from pyraft_fast._server.clients.browsing.values import text_of
from pyraft_fast._storage.dump import one_line, shown_word
from pyraft_fast.errors import printable


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("Zoë\x1b[2J\r\n\x9b", r"Zoë\x1b[2J\r\n\x9b"),
        ("\u202e\u2028\u200b", r"\u202e\u2028\u200b"),
        (b"\xc3\xa9\xff".decode(errors="surrogateescape"), r"é\xff"),
        ("👩\u200d🔧 10\xa0km", "👩\u200d🔧 10\xa0km"),
    ],
    ids=["controls", "invisible", "bytes", "joiner and space"],
)
def test_logs_tools_and_the_status_page_escape_alike(text: str, shown: str) -> None:
    assert printable(text) == one_line(text) == text_of(text) == shown
    assert shown_word(text) == f'"{shown}"'


def test_a_word_is_quoted_only_where_redis_cli_needs_it() -> None:
    words = ["Zoë", 7, "", 'say "a\\b"', b"a"]
    assert [*map(shown_word, words)] == ["Zoë", "7", '""', r'"say \"a\\b\""', "b'a'"]
