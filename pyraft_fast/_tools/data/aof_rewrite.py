"""Rewrites the commands in an AOF that a node would not accept from a client.

Recent versions of Redis and Valkey log options and internal commands that our nodes lack. Most
have a simple equivalent, which `scratch` runs in their place: `SET k v IFEQ old` becomes `SET k v`.

A conditional write is logged only if it took effect, so conditions can simply be dropped. Commands
without an equivalent are left as they are, and fail when they are replayed.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._native._rdb import crc64
from pyraft_fast._rdb.payload import CHECK_BYTES, FOOTER_BYTES
from pyraft_fast._rdb.streams import NOBODY
from pyraft_fast._store.words import raw, text

Commands = list[list[str]]
SET_CONDITIONS: Final = frozenset({"IFEQ", "IFNE", "IFDEQ", "IFDNE"})
# Options of XADD and XTRIM to drop, with their lengths in words. KEEPREF is the default, and the
# IDMP options only let Redis recognize a producer's retries. Redis logs `MAXLEN ~ 5 LIMIT 100`
# with its exact result, as in `MAXLEN = 20 LIMIT 100`, and ignores the limit when it loads that.
STREAM_DROPPED: Final = {"KEEPREF": 1, "IDMPAUTO": 2, "IDMP": 3, "LIMIT": 2}


def rewrite(words: list[str]) -> Commands:
    """Return commands with the same effect. Raises IndexError or ValueError for bad syntax."""
    rule = RULES.get(words[0].lower())
    return [words] if rule is None else rule(words)


def _split(words: list[str], start: int, keyword: str) -> tuple[set[str], list[str]]:
    """Split `options... KEYWORD count arguments...` into options and arguments."""
    upper = [word.upper() for word in words]
    at = upper.index(keyword, start)
    return set(upper[start:at]), words[at + 2 :]


def _set(words: list[str]) -> Commands:
    for at in range(3, len(words)):
        if words[at].upper() in SET_CONDITIONS:
            return [words[:at] + words[at + 2 :]]
    return [words]


def _msetex(words: list[str]) -> Commands:
    """Turn `MSETEX count key value ... options` into one SET for each key."""
    end = 2 + 2 * int(words[1])
    options = [word for word in words[end:] if word.upper() not in ("NX", "XX")]
    return [["set", words[at], words[at + 1], *options] for at in range(2, end, 2)]


def _hsetex(words: list[str]) -> Commands:
    """Drop the conditions from `HSETEX key options... FIELDS ...`."""
    at = [word.upper() for word in words].index("FIELDS", 2)
    options = [word for word in words[2:at] if word.upper() not in ("FNX", "FXX", "NX", "XX")]
    return [[*words[:2], *options, *words[at:]]]


def _xadd_or_xtrim(words: list[str]) -> Commands:
    """Drop the options in STREAM_DROPPED, with their arguments."""
    kept, at = words[:2], 2
    while at < len(words) and not words[at][:1].isdigit():  # up to the entry's id
        option = words[at].upper()
        size = STREAM_DROPPED.get(option, 1)
        if option in ("MAXLEN", "MINID"):
            size = 3 if words[at + 1] in ("=", "~") else 2
        if option not in STREAM_DROPPED:
            kept += words[at : at + size]
        at += size
    return [kept + words[at:]]


def _xdelex(words: list[str]) -> Commands:
    """With KEEPREF, the default, XDELEX leaves consumer groups alone, just as XDEL does."""
    options, ids = _split(words, 2, "IDS")
    return [words if options - {"KEEPREF"} else ["xdel", words[1], *ids]]


def _xnack(words: list[str]) -> Commands:
    """Turn `XNACK ... FAIL`, which releases pending entries, into an XCLAIM by NOBODY.

    NOBODY is the consumer with the empty name, under which Redis' XPENDING shows released entries.
    """
    options, ids = _split(words, 3, "IDS")
    claim = ["xclaim", *words[1:3], NOBODY, "0", *ids, "TIME", "0", "JUSTID"]
    return [claim if options == {"FAIL"} else words]


def _restore(words: list[str]) -> Commands:
    """Replace a payload's checksum with the real one, if it is all zeros.

    Redis 8 logs such payloads for the collections that it receives in a slot migration.
    """
    payload = raw(words[3])
    body, check = payload[:-CHECK_BYTES], payload[-CHECK_BYTES:]
    if any(check):
        return [words]
    return [[*words[:3], text(body + crc64(body).to_bytes(CHECK_BYTES, "little")), *words[4:]]]


def _function(words: list[str]) -> Commands:
    """Drop a FUNCTION RESTORE without libraries, but keep the effect of its FLUSH option.

    A slot migration logs the old owner's libraries even if there are none. The payload then
    consists of only its footer.
    """
    if words[1].upper() != "RESTORE" or len(raw(words[2])) > FOOTER_BYTES:
        return [words]
    return [["function", "flush"]] if words[-1].upper() == "FLUSH" else []


def emptied_slots(words: list[str]) -> set[int] | None:
    """Return the slots whose keys a command removes, or None for any other command."""
    name = words[0].lower()
    if name == "cluster" and words[1].lower() == "flushslot":
        return {int(words[2])}
    if name not in ("trimslots", "sflush"):
        return None
    listed = words[3:] if name == "trimslots" else words[1:]  # TRIMSLOTS RANGES count first last
    ends = [min(int(word), SLOTS) for word in listed if word.upper() not in ("SYNC", "ASYNC")]
    ranges = zip(ends[::2], ends[1::2], strict=True)
    return {slot for first, last in ranges for slot in range(max(first, 0), last + 1)}


RULES: Final[dict[str, Callable[[list[str]], Commands]]] = {
    # Valkey logs SYNCSLOTS to track its slot migrations.
    "cluster": lambda words: [] if words[1].upper() == "SYNCSLOTS" else [words],
    "function": _function,
    "hsetex": _hsetex,
    "msetex": _msetex,
    "restore": _restore,
    "restore-asking": lambda words: _restore(["restore", *words[1:]]),
    "set": _set,
    "xadd": _xadd_or_xtrim,
    "xcfgset": lambda words: [],  # concerns only IDMP
    "xdelex": _xdelex,
    "xidmprecord": lambda words: [],
    "xnack": _xnack,
    "xtrim": _xadd_or_xtrim,
}
