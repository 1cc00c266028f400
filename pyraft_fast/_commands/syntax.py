"""Reads the syntax of a command, which gives its number of words and the places of its keys.

A syntax is written as in a manual: UPPER CASE tokens, `[optional]` parts, alternatives `a|b` inside
`<>` or `[]`, and `...` to repeat the previous part.
"""

import re
import sys
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from pyraft_fast._store.words import Words, integer
from pyraft_fast.errors import CommandError

UNLIMITED: Final = sys.maxsize  # the `words_max` of a command that takes any number
KEY_WORDS: Final = frozenset({"key", "newkey", "source", "destination", "shardchannel"})
_PIECE: Final = re.compile(r"\[[^\]]*\]|<[^>]*>|\S+")


class Keys(NamedTuple):
    """The positions of a command's keys: first, first + step ... last. Its name is word 0.

    A negative `last` counts from the end. If `count_at` is set, that word is the number of keys
    that follow it, and any other keys come before it. If `behind` is set, it finds a keyword, and
    the keys are the first half of the words after that.
    """

    first: int = 0  # 0: no keys at fixed positions
    last: int = 0
    step: int = 0
    count_at: int = 0
    behind: Callable[[Words], int] | None = None
    count_step: int = 1  # from one counted key to the next

    def of(self, words: Words) -> list[Any]:
        """Return a command's keys. Raises CommandError for an invalid key count."""
        if self.count_at:
            first, count = self.count_at + 1, integer(words[self.count_at])
            count *= self.count_step
            if not 0 <= count <= len(words) - first:
                raise CommandError("Invalid arguments specified for command")
            before = words[self.first : self.last + 1] if self.first else []
            return [*before, *words[first : first + count : self.count_step]]
        if self.behind is not None:
            first = self.behind(words) + 1
            return list(words[first : first + (len(words) - first) // 2])
        if not self.step:
            return []
        last = self.last if self.last >= 0 else len(words) + self.last
        return list(words[self.first : last + 1 : self.step])


NO_KEYS: Final = Keys()
ONE_KEY: Final = Keys(1, 1, 1)
PAIRS: Final = Keys(1, -1, 2)  # each key is followed by its value


def pieces(syntax: str) -> list[str]:
    """The parts of a syntax: words, `[...]` and `<...>`."""
    return _PIECE.findall(syntax)


def limits_of(syntax: str) -> tuple[int, int]:
    """Return `words_min` and `words_max`: the words of a syntax, and one for the command's name.

    Optional parts lift the upper limit.
    """
    needed = [piece for piece in pieces(syntax) if piece != "..." and piece[0] != "["]
    ways = [[len(way.split()) for way in piece.strip("<>").split("|")] for piece in needed]
    words_min, words_max = 1 + sum(map(min, ways)), 1 + sum(map(max, ways))
    return words_min, words_max if needed == pieces(syntax) else UNLIMITED


def entry_limits(words_min: int, words_max: int) -> tuple[int, int]:
    """Convert limits for a handler table, which counts arguments, and has 0 for no limit."""
    return words_min - 1, 0 if words_max == UNLIMITED else words_max - 1


def keys_of(syntax: str) -> Keys:
    """Find the keys in a syntax by the names of its arguments."""
    words = [piece.strip("[]") for piece in pieces(syntax)]
    if "numkeys" in words:
        count_at = words.index("numkeys") + 1
        return Keys(1, 1, 1, count_at) if words[0] == "destination" else Keys(count_at=count_at)
    places = [at for at, word in enumerate(words, 1) if word in KEY_WORDS]
    if not places:
        return NO_KEYS
    behind = words[places[-1] :]
    return Keys(places[0], -len(behind) if behind[:1] == ["..."] else places[-1], 1)
