"""Users' stored text stays text when a tool or a log shows it."""

import pytest

from pyraft_fast._output.escapes import escaped, unescaped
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
def test_logs_and_tools_escape_alike(text: str, shown: str) -> None:
    assert printable(text) == one_line(text) == shown
    assert shown_word(text) == f'"{shown}"'


def test_the_status_page_tells_all_texts_apart() -> None:
    pieces = [*map(chr, range(0x100)), "\udc9b", "\u202e", "\U000e0001", "\\n", "\\x9b", "\\\\"]
    for text in (*pieces, "".join(pieces)):
        assert unescaped(escaped(text)) == text
    assert escaped("Zoë\x9b\udc9b\\\n") == r"Zoë\u009b\x9b\\\n"
    assert unescaped(r"\q\ud800\U00110000\x") == r"\q\ud800\U00110000\x"


def test_a_word_is_quoted_only_where_redis_cli_needs_it() -> None:
    words = ["Zoë", 7, "", 'say "a\\b"', b"a"]
    assert [*map(shown_word, words)] == ["Zoë", "7", '""', r'"say \"a\\b\""', "b'a'"]
