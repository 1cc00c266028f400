"""SORT: orders the elements of a list or set, optionally looking up keys named after them.

Strings are compared bytewise, so the order is the same on every node. A set is returned in that
order even when sorting is turned off.
"""

import re
from typing import Any, Final, NamedTuple

from pyraft_fast._base import event_classes
from pyraft_fast._base.limits import COMMAND_BYTES_MAX, MIB
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.strings import is_string, shown
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LOG_LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._elements import has_only
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet, SortedSet
from pyraft_fast._store.words import (
    Words,
    byte_text,
    integer,
    number,
    option,
    raw,
    syntax_error,
)
from pyraft_fast._store.words import text as text_of
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("generic")

NAMES_BYTES_MAX: Final = 64 * MIB  # of key names per command: up to a million lookups
_NAME_BYTES: Final = 64  # charged for each lookup on top of the name's length
_NOT_SCORES: Final = "One or more scores can't be converted into double"
# Within these bounds no number overflows, and `float` either fails or reads it exactly as C does.
_PLAIN_NUMBERS: Final = re.compile(r"(?:[-+.,0-9]++|e[-+]?[0-9]{1,2}+(?![0-9]))*+").fullmatch
_PLAIN_NUMBER_CHARS_MAX: Final = 200
_TEXT: Final = frozenset({str})


class _Pattern:
    """A BY or GET pattern, such as `key_*` or `key_*->field`, where `*` stands for the element."""

    __slots__ = ("after", "before", "field", "word")

    def __init__(self, word: str) -> None:
        self.word = word
        self.before, _, rest = word.partition("*")
        self.after, _, self.field = rest.partition("->")
        if not self.field:
            self.after = rest

    @property
    def has_place(self) -> bool:
        """Whether the pattern has a `*`. Without one it matches no key."""
        return "*" in self.word

    def find(self, store: Store, element: str) -> str | None:
        """Look up the value for an element. `#` means the element itself."""
        if self.word == "#":
            return element
        if not self.has_place:
            return None
        key = self.before + element + self.after
        value = store.find(key if key.isascii() else text_of(raw(key)))
        if self.field:
            if type(value) is ExpiringHash:
                value = store.fields.visible(value, [self.field])
            value = value.get(self.field) if type(value) in (dict, ExpiringHash) else None
        return shown(value) if is_string(value) else None


class _SortOptions(NamedTuple):
    by: _Pattern | None
    gets: list[_Pattern]
    start: int
    most: int  # negative: all
    is_descending: bool
    is_alpha: bool
    target: Any  # None without STORE


def _read_request(words: Words, may_store: bool = True) -> _SortOptions:
    by, target, gets, start, most = None, None, [], 0, -1
    is_descending = is_alpha = False
    at = 2
    while at < len(words):
        name, left = option(words[at]), len(words) - at - 1
        if name in ("ASC", "DESC"):
            is_descending = name == "DESC"
        elif name == "ALPHA":
            is_alpha = True
        elif name == "LIMIT" and left >= 2:
            start, most = integer(words[at + 1]), integer(words[at + 2])
            at += 2
        elif name == "BY" and left:
            by = _Pattern(str(words[at + 1]))
            at += 1
        elif name == "GET" and left:
            gets.append(_Pattern(str(words[at + 1])))
            at += 1
        elif name == "STORE" and left and may_store:
            target = words[at + 1]
            at += 1
        else:
            raise syntax_error()
        at += 1
    return _SortOptions(by, gets, start, most, is_descending, is_alpha, target)


def _elements(value: object) -> list[str]:
    """The elements to sort. Raises WrongType."""
    if value is None:
        return []
    if type(value) is SortedSet:
        return value.members(0, len(value))
    if isinstance(value, RedisList):
        items = value.between(0, len(value))
    elif isinstance(value, list) or type(value) is RedisSet:
        items = list(value if isinstance(value, list) else value.items)
    else:
        raise WrongType
    if has_only(items, _TEXT):
        return items
    return [item if type(item) is str else shown(item) for item in items]


def _score(word: str | None) -> float:
    """Parse a number as C does: leading whitespace is allowed, and an empty string is 0."""
    return number(word.lstrip(" \t\n\v\f\r"), _NOT_SCORES) if word else 0.0


def _sort(store: Store, elements: list[str], request: _SortOptions) -> None:
    """Sort in place. Equal numbers are ordered by the elements' bytes."""
    by, turned = request.by, request.is_descending
    if request.is_alpha and by is not None:

        def text(element: str) -> tuple[bool, str]:
            found = by.find(store, element)
            return found is not None, byte_text(found or "")

        elements.sort(key=text, reverse=turned)
        return
    elements.sort(key=None if all(map(str.isascii, elements)) else byte_text, reverse=turned)
    if request.is_alpha:
        return
    if by is not None:
        elements.sort(key=lambda element: _score(by.find(store, element)), reverse=turned)
    elif not _sort_plain_numbers(elements, turned):
        elements.sort(key=_score, reverse=turned)


def _sort_plain_numbers(elements: list[str], is_descending: bool) -> bool:
    """Sort in place if `float` can read all elements. Otherwise return False and change nothing."""
    if elements and max(map(len, elements)) > _PLAIN_NUMBER_CHARS_MAX:
        return False
    if not _PLAIN_NUMBERS(",".join(elements)):
        return False
    try:
        elements[:] = sorted(elements, key=float, reverse=is_descending)
    except ValueError:
        return False
    return True


def _sorted(store: Store, value: object, request: _SortOptions) -> list[str]:
    """The requested elements, in the requested order."""
    elements = _elements(value)
    size = len(elements)
    start = min(max(request.start, 0), size)
    stop = size if request.most < 0 else min(start + request.most, size)
    _check_names(request, size, stop - start)
    if request.by is None or request.by.has_place:
        _sort(store, elements, request)
    elif type(value) is RedisSet:
        elements.sort(key=byte_text, reverse=request.is_descending)
    elif request.is_descending:
        elements.reverse()
    return elements[start:stop]


def _check_names(request: _SortOptions, size: int, picked: int) -> None:
    """Refuse too many lookups. Even a short command can ask for many per element."""
    count = size * (_NAME_BYTES + len(request.by.word)) if request.by is not None else 0
    for get in request.gets:
        count += picked * (_NAME_BYTES + len(get.word))
    if count > NAMES_BYTES_MAX:
        raise CommandError("too many elements for so many patterns: sort fewer, or use LIMIT")


def _answer(store: Store, words: Words, request: _SortOptions) -> list[str | None]:
    found = _sorted(store, store.find(words[1]), request)
    if not request.gets:
        return list(found)
    return [get.find(store, element) for element in found for get in request.gets]


def _without_store(context: Context, words: Words) -> object:
    """Answer a call without STORE, since it changes nothing."""
    request = _read_request(words)
    return NotImplemented if request.target is not None else _answer(context.store, words, request)


def _arguments(words: Words, wanted: str) -> list[str]:
    """The arguments of all BY, GET or STORE options. Unlike `_read_request`, it never raises."""
    found, at = [], 2
    while at < len(words) - 1:
        name = option(words[at])
        if name == wanted:
            found.append(str(words[at + 1]))
        at += 3 if name == "LIMIT" else 2 if name in ("BY", "GET", "STORE") else 1
    return found


def _keys(words: Words) -> list[tuple[str, str]]:
    return [*_source(words), *((key, "W") for key in _arguments(words, "STORE"))]


def _source(words: Words) -> list[tuple[str, str]]:
    return [(str(words[1]), "R")]


def _pattern_option(words: Words) -> str:
    if any("*" in pattern for pattern in _arguments(words, "BY")):
        return "BY"
    return "GET" if _arguments(words, "GET") else ""


def _group_refusal(words: Words) -> str:
    name = _pattern_option(words)
    return name and f"{name} option of SORT denied in Cluster mode."


@COMMANDS.write(
    "SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] "
    "[STORE destination]",
    "1.0.0",
    "Sorts a list or set; returns or stores the result.",
    level=2,
    noop=_without_store,
    access="R W",
    acl="write set sortedset list dangerous",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.all_elements(40),
    find_keys=_keys,
    pattern_option=_pattern_option,
    group_refusal=_group_refusal,
    events=events.may_store(event_classes.LIST, "sortstore"),
)
def do_sort(context: Context, words: Words) -> int | list[str | None]:
    store = context.store
    request = _read_request(words)
    found = _answer(store, words, request)
    if request.target is None:
        return found
    result = RedisList("" if word is None else word for word in found)
    if request.gets and sum(map(len, result)) > COMMAND_BYTES_MAX:
        raise CommandError(f"the result has more than {COMMAND_BYTES_MAX} bytes: use LIMIT")
    held = store.get_raw(request.target)
    if result and store.tracker.holds(held) and store.level >= rules.HELD_SORT_TARGETS:
        held.clear()
        held.extend(result)
        return store.put_result(request.target, held)
    return store.put_result(request.target, result)


@COMMANDS.read(
    "SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]",
    "7.0.0",
    "Sorts a list or set.",
    acl="read set sortedset list dangerous",
    complexity=LOG_LINEAR,
    price=costs.all_elements(40),
    find_keys=_source,
    pattern_option=_pattern_option,
    group_refusal=_group_refusal,
)
def do_sort_ro(context: Context, words: Words) -> list[str | None]:
    return _answer(context.store, words, _read_request(words, may_store=False))
