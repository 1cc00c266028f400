"""Redis' glob patterns as regular expressions: the reference for `pyraft_fast._native._glob`."""

import re

from pyraft_fast._store.words import byte_text, text


def fits(pattern: bytes, word: str) -> bool:
    """Whether the pattern matches the whole word."""
    subject = byte_text(word)
    if not subject:  # in Redis, an empty word matches only the empty pattern
        return not pattern
    expression = _translate(byte_text(text(pattern)))
    return re.compile(expression, re.DOTALL).fullmatch(subject) is not None


def _translate(pattern: str) -> str:
    """The regular expression for `pattern`, a byte text."""
    pieces: list[list[str]] = [[]]  # between stars
    at = 0
    while at < len(pattern):
        char = pattern[at]
        if char == "*":
            pieces.append([])
            at += 1
            continue
        if char == "?":
            one, at = ".", at + 1
        elif char == "[":
            one, at = _translate_class(pattern, at + 1)
        else:
            if char == "\\" and at + 1 < len(pattern):
                at += 1
            one, at = re.escape(pattern[at]), at + 1
        pieces[-1].append(one)
    first, *middle = ["".join(piece) for piece in pieces]
    if not middle:
        return first
    last = middle.pop()
    # A look-ahead is atomic, so each star settles for its first fit; see fnmatch.translate.
    stars = [f"(?=(?P<s{i}>.*?{one}))(?P=s{i})" for i, one in enumerate(middle) if one]
    return first + "".join(stars) + ".*" + last


def _signed(char: str) -> int:
    """The byte as C's signed `char`, which is how Redis compares the ends of a range."""
    return ord(char) - 256 if ord(char) > 127 else ord(char)


def _translate_class(pattern: str, at: int) -> tuple[str, int]:
    """Translate the class after a `[`, from `at`. Return it and the position after it."""
    negated = pattern[at : at + 1] == "^"
    at += negated
    chars: set[int] = set()
    while at < len(pattern) and pattern[at] != "]":
        if pattern[at] == "\\" and at + 1 < len(pattern):
            chars.add(ord(pattern[at + 1]))
            at += 2
        elif at + 2 < len(pattern) and pattern[at + 1] == "-":
            low, high = sorted((_signed(pattern[at]), _signed(pattern[at + 2])))
            chars.update(code & 0xFF for code in range(low, high + 1))
            at += 3
        else:
            chars.add(ord(pattern[at]))
            at += 1
    inside = "".join(f"\\x{code:02x}" for code in sorted(chars))
    if not inside:
        return ("." if negated else "(?!)"), at + 1
    return f"[{'^' if negated else ''}{inside}]", at + 1
