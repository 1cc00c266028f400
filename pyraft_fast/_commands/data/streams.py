"""Commands that add, remove and look up stream entries. See also `stream_reads` and
`stream_groups`.

A generated id is based on the time of the log entry, and is higher than all earlier ids in its
stream. An empty stream keeps its key, as in Redis.
"""

import sys
from typing import Any, Final

from pyraft_fast._commands.data import quick_reads
from pyraft_fast._commands.data.stream_ids import read_end, read_id, read_start
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._streams import shown_id
from pyraft_fast._rdb.streams import BLOCK_ENTRIES
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context
from pyraft_fast._store.types import Stream
from pyraft_fast._store.types.streams import (
    ID_MAX,
    SEQUENCE_BITS,
    SEQUENCE_MAX,
    Entry,
)
from pyraft_fast._store.words import Words, arity_error, integer, option, syntax_error
from pyraft_fast.errors import CommandError, WrongType
from pyraft_fast.protocol.replies import NIL_ARRAY, NilArray

COMMANDS: Final = Commands("stream")

_LIMIT: Final = 100 * BLOCK_ENTRIES  # the default LIMIT when trimming with `~`
_NEXT: Final = -1  # XADD with `*`: generate the id


def stream(value: object) -> Stream | None:
    """`value` as a stream, or None. Raises WrongType."""
    if value is None or type(value) is Stream:
        return value
    raise WrongType


def shown(entry: Entry) -> list[object]:
    """An entry as clients see it: its id, and its fields and values."""
    return [shown_id(entry[0]), entry[1:]]


class Trim:
    """How to trim a stream: down to `length` or, if that is None, up to `least_id`."""

    def __init__(self, length: int | None, least_id: int, whole: bool, limit: int) -> None:
        self.length = length
        self.least_id = least_id
        self.whole = whole  # remove only whole blocks
        self.limit = limit  # the most entries to remove; 0 means no limit

    def run(self, value: Stream) -> int:
        """Trim the stream, and return the number of entries removed."""
        return value.trim(self.length, self.least_id, self.whole, self.limit)


class Options:
    """The options of XADD or XTRIM. A named tuple would take ten times as long to create."""

    def __init__(
        self, end: int, trim: Trim | None, makes: bool, wanted: int, is_open: bool
    ) -> None:
        self.end = end  # the index of the first word after the options
        self.trim = trim
        self.makes = makes  # create the stream if it is missing
        self.wanted = wanted  # the requested id
        self.is_open = is_open  # generate its sequence number


_PLAIN: Final = Options(2, None, True, _NEXT, True)


def _options(words: Words, is_add: bool) -> Options:
    """Parse the options. Raises Redis' errors, including for an unknown option of XTRIM."""
    name, at, whole, makes = "", 2, False, True
    length, least_id, limit = 0, 0, -1
    wanted, is_open = _NEXT, True
    count = len(words)
    while at < count and not (is_add and words[at] == "*"):
        word, more = option(words[at]), count - 1 - at
        if word in ("MAXLEN", "MINID") and more:
            if name:
                raise CommandError(
                    "syntax error, MAXLEN and MINID options at the same time are not compatible"
                )
            name = word
            whole = more > 1 and words[at + 1] == "~"
            at += 2 if whole or (more > 1 and words[at + 1] == "=") else 1
            if name == "MINID":
                least_id = read_id(words[at])
            else:
                length = integer(words[at])
                if length < 0:
                    raise CommandError("The MAXLEN argument must be >= 0.")
        elif word == "LIMIT" and more:
            at += 1
            limit = integer(words[at])
            if limit < 0:
                raise CommandError("The LIMIT argument must be >= 0.")
        elif word == "NOMKSTREAM" and is_add:
            makes = False
        elif is_add:
            wanted, is_open = _wanted_id(words[at])
            break
        else:
            raise syntax_error()
        at += 1

    trim = _trim(name, length, least_id, whole, limit, is_add)
    return Options(at, trim, makes, wanted, is_open)


def _trim(
    name: str, length: int, least_id: int, whole: bool, limit: int, is_add: bool
) -> Trim | None:
    if not name:
        if limit > 0:
            raise CommandError(
                "syntax error, LIMIT cannot be used without specifying a trimming strategy"
            )
        if not is_add:
            raise CommandError("syntax error, XTRIM must be called with a trimming strategy")
    if limit >= 0 and not whole:
        raise CommandError("syntax error, LIMIT cannot be used without the special ~ option")
    if not name:
        return None
    limit = (_LIMIT if whole else 0) if limit < 0 else limit
    return Trim(length if name == "MAXLEN" else None, least_id, whole, limit)


def _wanted_id(word: Any) -> tuple[int, bool]:
    """The id given to XADD, and whether to generate its sequence number."""
    is_open = type(word) is str and word.endswith("-*")
    return read_id(word[:-2] if is_open else word), is_open


def _next_id(value: Stream, wanted: int, is_open: bool, now_ms: int) -> int:
    """The id for a new entry. Raises CommandError unless it is higher than the last id."""
    last_id = value.last_id
    if last_id == ID_MAX:
        raise CommandError(
            "The stream has exhausted the last possible ID, unable to add more items"
        )
    if wanted == _NEXT:
        return max(now_ms << SEQUENCE_BITS, last_id + 1)
    if is_open and wanted >> SEQUENCE_BITS == last_id >> SEQUENCE_BITS:
        wanted = last_id + 1 if last_id & SEQUENCE_MAX != SEQUENCE_MAX else 0
    if wanted <= last_id:
        raise CommandError(
            "The ID specified in XADD is equal or smaller than the target stream top item"
        )
    return wanted


@COMMANDS.write(
    "XADD key [NOMKSTREAM] [MAXLEN|MINID threshold] [LIMIT count] <*|id> field value ...",
    "5.0.0",
    "Appends an entry to a stream.",
    level=2,
    fast=True,
    repeatable=True,
    events=events.added_entry,
    values=slice(4, None),
)
def do_xadd(context: Context, words: Words) -> str | None:
    options = _PLAIN if words[2] == "*" else _options(words, True)
    fields = list(words[options.end + 1 :])
    if not fields or len(fields) % 2:
        raise arity_error("xadd")
    if options.wanted == 0 and not options.is_open:
        raise CommandError("The ID specified in XADD must be greater than 0-0")

    store = context.store
    key = words[1]
    known = stream(store.find_for_write(key))
    if known is None and not options.makes:
        return None
    value = Stream() if known is None else known  # not `or`: an empty stream is falsy
    entry_id = _next_id(value, options.wanted, options.is_open, store.wall_ms)

    for place, word in enumerate(fields):
        if type(word) is not str and type(word) is not RawText:  # from an in-process call
            fields[place] = str(word)
    value.add(entry_id, fields)
    if options.trim is not None:
        options.trim.run(value)
    if known is None:
        store.data[key] = value
    return shown_id(entry_id)


def _is_short_enough(context: Context, words: Words) -> object:
    trim = _options(words, False).trim
    value = stream(context.store.find(words[1]))
    if value is None or trim is None or not len(value):
        return 0
    is_within = (
        value.first_id >= trim.least_id if trim.length is None else len(value) <= trim.length
    )
    return 0 if is_within else NotImplemented


@COMMANDS.write(
    "XTRIM key <MAXLEN|MINID> threshold [LIMIT count]",
    "5.0.0",
    "Removes the oldest entries of a stream.",
    noop=_is_short_enough,
    level=2,
    grows=False,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("xtrim"),
)
def do_xtrim(context: Context, words: Words) -> int:
    trim = _options(words, False).trim
    value = stream(context.store.find_for_write(words[1]))
    return 0 if value is None or trim is None else trim.run(value)


def _has_no_entry(context: Context, words: Words) -> object:
    value = stream(context.store.find(words[1]))
    if value is None:
        return 0
    has_any = any(value.entry(read_id(word), True) is not None for word in words[2:])
    return NotImplemented if has_any else 0


@COMMANDS.write(
    "XDEL key id ...",
    "5.0.0",
    "Removes entries of a stream.",
    noop=_has_no_entry,
    level=2,
    grows=False,
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("xdel"),
)
def do_xdel(context: Context, words: Words) -> int:
    value = stream(context.store.find_for_write(words[1]))
    if value is None:
        return 0
    return sum(map(value.delete, [read_id(word) for word in words[2:]]))


@COMMANDS.write(
    "XSETID key last-id [ENTRIESADDED count] [MAXDELETEDID id]",
    "5.0.0",
    "Sets the last id of a stream.",
    level=2,
    fast=True,
    repeatable=True,
    events=events.always("xsetid"),
)
def do_xsetid(context: Context, words: Words) -> bool:
    last_id, added, deleted_id = read_id(words[2]), -1, 0
    for at in range(3, len(words), 2):
        word = option(words[at])
        if at + 1 == len(words) or word not in ("ENTRIESADDED", "MAXDELETEDID"):
            raise syntax_error()
        if word == "ENTRIESADDED":
            added = integer(words[at + 1])
            if added < 0:
                raise CommandError("entries_added must be positive")
        else:
            deleted_id = read_id(words[at + 1])
            if last_id < deleted_id:
                raise CommandError(
                    "The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
                )

    value = stream(context.store.find_for_write(words[1]))
    if value is None:
        raise CommandError("no such key")
    if last_id < value.deleted_id and context.store.level >= rules.NEWER_ERRORS:
        raise CommandError(
            "The ID specified in XSETID is smaller than current max_deleted_entry_id"
        )
    if len(value) and last_id < value.entries.last()[0]:
        raise CommandError("The ID specified in XSETID is smaller than the target stream top item")
    if -1 < added < len(value):
        raise CommandError(
            "The entries_added specified in XSETID is smaller than the target stream length"
        )

    value.last_id = last_id
    value.added = value.added if added < 0 else added
    value.deleted_id = deleted_id or value.deleted_id
    return True


@COMMANDS.read("XLEN key", "5.0.0", "Counts the entries of a stream.", access="", fast=True)
def do_xlen(context: Context, words: Words) -> int:
    value = stream(context.store.find(words[1]))
    return 0 if value is None else len(value)


def _range(
    context: Context, words: Words, start: int, end: int, is_back: bool
) -> list[list[object]] | NilArray:
    count = -1
    for at in range(4, len(words), 2):
        if option(words[at]) != "COUNT" or at + 1 == len(words):
            raise syntax_error()
        count = max(integer(words[at + 1]), 0)
    value = stream(context.store.find(words[1]))
    if value is None:
        return []
    if count == 0:
        return NIL_ARRAY
    find = value.entries.between_back if is_back else value.entries.between
    return list(map(shown, find(start, end + 1, sys.maxsize if count < 0 else count, True)))


@COMMANDS.read(
    "XRANGE key start end [COUNT count]",
    "5.0.0",
    "Returns entries between two ids.",
    quick_if=quick_reads.has_low_count,
)
def do_xrange(context: Context, words: Words) -> list[list[object]] | NilArray:
    start = read_start(words[2])
    return _range(context, words, start, read_end(words[3]), False)


@COMMANDS.read(
    "XREVRANGE key end start [COUNT count]",
    "5.0.0",
    "Returns entries between two ids, backwards.",
    quick_if=quick_reads.has_low_count,
)
def do_xrevrange(context: Context, words: Words) -> list[list[object]] | NilArray:
    start = read_start(words[3])
    return _range(context, words, start, read_end(words[2]), True)
