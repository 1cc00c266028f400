"""Read consistency levels, as written on the command line and in CLIENT CONSISTENCY.

linearizable   sees every write acknowledged before the read began (thesis 6.4)
lease          the same without a round trip, if clock drift is within bounds (thesis 6.4.1)
max-age:MS     sees every write acknowledged at least MS milliseconds before the read began
local          sees whatever the node has, however stale
"""

from typing import Final, NamedTuple

from pyraft_fast._base.limits import READ_AGE_MS_MAX
from pyraft_fast.errors import ConfigError

LINEARIZABLE: Final = "linearizable"
LEASE: Final = "lease"
LOCAL: Final = "local"
MAX_AGE: Final = "max-age"
LEVELS: Final = (LINEARIZABLE, LEASE, MAX_AGE, LOCAL)  # the strongest first


class ReadLevel(NamedTuple):
    """A level by `name`; `age_ms` is 0 except for max-age.

    At the levels `lease`, `max-age` and `local`, a short read can run in the caller's thread, if
    the node is in the same process.

    A lease read is no faster on an observer, or on a follower that is far from the leader. On a
    follower, its `TTL` and `self.now` are typically up to 60 ms behind, and it may show a key that
    has just expired. Use the default level if an answer depends on the time.
    """

    name: str
    age_ms: int = 0

    def __str__(self) -> str:
        """The level as one word, as the flag takes it."""
        return f"{self.name}:{self.age_ms}" if self.name == MAX_AGE else self.name

    def covers(self, other: ReadLevel) -> bool:
        """Whether this level promises at least as much as `other`."""
        return (LEVELS.index(self.name), self.age_ms) <= (LEVELS.index(other.name), other.age_ms)


def parse_level(text: str) -> ReadLevel:
    """Parse `linearizable`, `lease`, `local` or `max-age:MS`, ignoring case.

    Raises ConfigError for anything else, and for an age that is out of range.
    """
    name, colon, age = text.lower().partition(":")
    if name == MAX_AGE:
        # Check the length first: a client may send a huge number, which is slow to parse.
        if not (age.isascii() and age.isdigit() and len(age) <= len(str(READ_AGE_MS_MAX))):
            age = "0"
        if not 1 <= int(age) <= READ_AGE_MS_MAX:
            raise ConfigError(
                f"{MAX_AGE} takes from 1 to {READ_AGE_MS_MAX} milliseconds, such as {MAX_AGE}:500"
            )
        return ReadLevel(name, int(age))
    if colon or name not in (LINEARIZABLE, LEASE, LOCAL):
        raise ConfigError(
            f"reads are {LINEARIZABLE}, {LEASE}, {LOCAL} or {MAX_AGE}:MS, not {text[:128]!r}"
        )
    return ReadLevel(name)
