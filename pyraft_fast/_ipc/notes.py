"""The kinds of *notes*, which nodes send each other outside the log. A note may be lost.

A note is a msgpack array that starts with a tag and a version; docs/contributing/formats.md has the
rest of each. Nodes of different releases share a cluster during an upgrade, so a tag never changes,
and a node ignores the tags and versions that it does not know.
"""

from enum import Enum
from typing import Final

from pyraft_fast._base.serialization import packb


class NoteKind(tuple[int | str, int], Enum):
    """The first two fields of a note."""

    # `Replica` has the table that names the receiver of each of these.
    DIGEST_REPORT = 0, 1
    DIGEST_REQUEST = 1, 1
    DIGEST_REPLY = 2, 1
    PROGRAM = 3, 2
    CENSUS_QUESTION = 4, 2
    CENSUS_ANSWER = 5, 2
    STUCK = 6, 2
    CARD = "card", 0
    OUTLINE = "outline", 0
    LEADER_WATCH = "stage", 0
    RUNNING_CALL = "running", 0
    VERDICTS = "guilty", 0

    # These are for the consensus processes, which choose a leader by them.
    READINESS = "ready", 0
    CANDIDACY = "candidacy", 0
    KEEP_LEAD = "keep lead", 0


FOR_CONSENSUS: Final = frozenset({NoteKind.READINESS, NoteKind.CANDIDACY, NoteKind.KEEP_LEAD})

# Replies wait for reports of digests, so both processes recognize those by their first bytes: the
# header of an array of eight fields, the tag and the version. `[:-6]` cuts off the six zeros.
REPORT_PREFIX: Final = packb([*NoteKind.DIGEST_REPORT, 0, 0, 0, 0, 0, 0])[:-6]

# The first bytes of msgpack's values
_LONG_ARRAY: Final = b"\xdc"  # of more than 15 items; two bytes with their number follow
_EMPTY_TEXT: Final = 0xA0  # a short text adds its length to this
_KINDS: Final = {packb([*kind])[1:]: kind for kind in NoteKind}


def kind_of(note: bytes) -> NoteKind | None:
    """Return the kind of `note`, or None if it is unknown. The other fields are not decoded."""
    start = 3 if note.startswith(_LONG_ARRAY) else 1
    if len(note) <= start:
        return None
    letters = max(note[start] - _EMPTY_TEXT, 0)  # none if the tag is a number
    return _KINDS.get(note[start : start + letters + 2])
