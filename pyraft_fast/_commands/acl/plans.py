"""A fast permission check for the most common commands: those with keys at fixed positions.

A plan can only allow a command. Otherwise the full rules decide, and supply the reason.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.acl.permissions import BOTH
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.spec import CommandSpec

PLANS_MAX: Final = 1024  # per user; each spelling of a name counts


class KeyCheckPlan:
    """Checks the keys of a command that a user may run."""

    __slots__ = ("first", "fits", "last", "step", "words_max", "words_min")

    def __init__(
        self,
        spec: CommandSpec,
        fits: list[Callable[[str], bool]] | None,
        words_min: int,
        words_max: int,
    ) -> None:
        keys = spec.data_keys
        self.first = keys.first
        self.last = keys.last
        self.step = keys.step if fits is not None else 0
        self.fits = fits or []
        self.words_min = words_min
        self.words_max = words_max

    def allows(self, words: list[str]) -> bool:
        """Whether this call is certainly allowed."""
        count = len(words)
        if not self.words_min <= count <= self.words_max:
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


def plan_of(user: User, spec: CommandSpec, words_min: int, words_max: int) -> KeyCheckPlan | None:
    """Return a plan for a command, or None if it needs the full rules."""
    if (
        spec.subcommands
        or spec.machine
        or spec.permissions.has_any_key
        or spec.permissions.find_keys
        or spec.permissions.channels
    ):
        return None
    if spec.keys.count_at or spec.keys.behind or spec.is_envelope or not user.own.may_run(spec):
        return None
    is_clear = len(spec.accesses) == 1 and spec.permissions.access_for is None
    fits = user.own.fits_for(spec.accesses[0] if is_clear else BOTH)
    return KeyCheckPlan(spec, fits, words_min, words_max)
