"""A fast permission check for the most common commands: those with keys at fixed positions.

A plan can only allow a command. Otherwise the full rules decide, and supply the reason.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from pyraft_fast.worker.acl.categories import BOTH, CHANNELS, GEO_OPTIONS, Facts
from pyraft_fast.worker.acl.user import User

PLANS_MAX: Final = 1024  # per user; each spelling of a name counts
# These have channels, or keys that their syntax does not show.
_OTHERS: Final = frozenset({"raft.once", "sort", "sort_ro", *GEO_OPTIONS, *CHANNELS})
_BY_OPTION: Final = frozenset({"bitfield", "set"})  # their access depends on options


class Plan:
    """Checks the keys of a command that a user may run. `least` and `most` count words."""

    __slots__ = ("first", "fits", "last", "least", "most", "step")

    def __init__(self, facts: Facts, fits: list[Callable[[str], bool]] | None) -> None:
        keys = facts.keys
        self.first, self.last = keys.first, keys.last
        self.step = keys.step if fits is not None else 0
        self.fits = fits or []
        self.least = self.most = 0

    def allows(self, words: list[str]) -> bool:
        """Whether this call is certainly allowed."""
        count = len(words)
        if not self.least <= count <= self.most:
            return False
        if not self.step:
            return True
        last = self.last if self.last >= 0 else count + self.last
        for key in words[self.first : last + 1 : self.step]:
            for fits in self.fits:
                if fits(key):
                    break
            else:
                return False
        return True


def plan_of(user: User, found: Mapping[str, Facts], least: int, most: int) -> Plan | None:
    """Return a plan for a command, or None if it needs the full rules."""
    facts, rules = found[""], user.own
    if len(found) > 1 or facts.machine or facts.has_any_key or facts.name in _OTHERS:
        return None
    if facts.keys.count_at or facts.keys.behind or not rules.may_run(facts):
        return None
    is_clear = len(facts.access) == 1 and facts.name not in _BY_OPTION
    plan = Plan(facts, rules.fits_for(facts.access[0] if is_clear else BOTH))
    plan.least, plan.most = least, most
    return plan
