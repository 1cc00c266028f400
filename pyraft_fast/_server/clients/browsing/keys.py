"""Searches a database for keys, in steps that are too short to delay any client.

A pattern that matches nothing has to be tried on every key. With a million keys, that is a few
hundred steps, and the node serves its clients between any two of them. The position is a cursor of
SCAN, so a key that exists throughout is found exactly once, whatever else is written meanwhile.
"""

import re
import time
from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from pyraft_fast._commands.acl.permissions import READS
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.spec import built_in
from pyraft_fast._output.escapes import unescaped
from pyraft_fast._output.redaction import REDACTED, SECRET_NAME
from pyraft_fast._server.clients.browsing.values import MORE, describe, name_of
from pyraft_fast._store.scans import HASHES
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, Stream
from pyraft_fast._store.words import glob
from pyraft_fast.errors import CommandError

STEP_SECONDS: Final = 0.001  # after which a step takes no further batch
BATCH_KEYS: Final = 256
# A user sees a value only if the usual command for its type would show it to them. GET stands in
# for the types that only handlers can store.
READERS: Final[dict[type, str]] = {
    dict: "hgetall", list: "lrange", RedisList: "lrange", RedisSet: "smembers", SortedSet: "zrange",
    Stream: "xrange",
}  # fmt: skip


def may_read(user: User, key: Key, kind: type | None = str) -> bool:
    """Whether the user may read a value of this type at `key`. None stands for a missing key."""
    if kind is None:
        return False
    words = [next((READERS[base] for base in kind.__mro__ if base in READERS), "get"), _name(key)]
    return user.denial(built_in(words), words) is None


def _name(key: Key) -> str:
    return key.decode("utf-8", "surrogateescape") if isinstance(key, bytes) else str(key)


def _covered_by_rules(user: User) -> Callable[[Key], bool]:
    """Return a quick test that every readable key passes. It spares most others `may_read`."""
    tests = []
    for rules in (user.own, *user.selectors):
        fits = rules.fits_for(READS)
        if fits is None:
            return lambda key: True
        tests += fits
    return lambda key: any(test(_name(key)) for test in tests)


def _matcher(pattern: str) -> Callable[[Key], bool]:
    """Return a test for the keys that fit a pattern of Redis, or look like it on the page.

    So `cart[1]*` finds both `cart1` and `cart[1]:total`, and a name that was cut finds its key.
    """
    as_shown = re.sub(r"[\\\[?]", r"\\\g<0>", unescaped(pattern))
    as_shown = re.sub(f"{MORE}$", "*", as_shown)
    fits = glob(pattern)
    if as_shown == pattern:
        return fits
    looks_alike = glob(as_shown)
    return lambda key: looks_alike(key) or fits(key)


def search_step(
    main: Store, login: str, database: int, pattern: str, cursor: int, count: int
) -> dict[str, Any]:
    """Look for up to `count` keys from `cursor` on. Call it in a read. Raises CommandError.

    The result has their `rows`, the number of keys that were `scanned`, and the `next` cursor,
    which is None at the end. Keys whose hashes are equal stay together, even beyond `count`.
    """
    number = main.databases.find(database)
    if not 0 <= cursor < HASHES:
        raise CommandError("invalid cursor")
    user = users_of(main).known.get(login)
    if user is None:
        raise CommandError("the user no longer exists")
    store, matches = main.databases.enter(number), _matcher(pattern)

    is_covered = _covered_by_rules(user)

    def is_shown(key: Key) -> bool:
        return matches(key) and is_covered(key) and may_read(user, key, store.kind(key))

    found: list[Key] = []
    scanned = 0
    end = time.perf_counter() + STEP_SECONDS
    while True:
        after, batch_size, keys = _batch(store, is_shown, cursor, count - len(found))
        found += keys
        scanned += batch_size
        if after is None or len(found) >= count or time.perf_counter() > end:
            return {"rows": [_row(store, key) for key in found], "scanned": scanned, "next": after}
        cursor = after


def _batch(
    store: Store, is_shown: Callable[[Key], bool], cursor: int, room: int
) -> tuple[int | None, int, list[Key]]:
    """Scan as far as there is room for matches. Returns a cursor, a count and the matches."""
    size = BATCH_KEYS
    while True:
        page = store.scans.keys_by_hash(cursor, size)
        if page is None:
            return cursor, 0, []
        after, keys = page
        found = [*islice(filter(is_shown, keys), room + 1 if size > 1 else None)]
        if len(found) <= room or size == 1:
            return after or None, len(keys), found
        size //= 2


def _row(store: Store, key: Key) -> dict[str, object]:
    name = name_of(key)
    value = describe(store, key)
    deadline = store.deadlines.get(key)
    return {
        "key": name,
        "type": value.type,
        "size": value.size,
        "expires_ms": None if deadline is None else store.left_ms(deadline),
        "value": REDACTED if SECRET_NAME.search(name) else value.start,
    }
