"""Refuses a call for whose arguments each node would make up another value.

A record may have a field with a generated default, such as a `uuid4()`. The caller's node fills
that in before a write is logged. It can still be missing if a migration has added the field since.
That does no harm in a computed write, but it does in one that every node runs.
"""

from collections.abc import Sequence
from itertools import chain, repeat

from pyraft_fast._store.words import Words
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._values.value_type import ValueType


class MissingDefaultCheck:
    """Checks one command. `forms` are the types of its parameters, and `more` that of `*args`."""

    def __init__(self, forms: Sequence[ValueType], more: ValueType | None) -> None:
        self.forms = list(forms)
        self.more = more

    def finds(self, words: Words) -> bool:
        """Whether a command has an argument that lacks a generated default."""
        count = len(self.forms)
        for at in range(1, len(words)):
            form = self.forms[at - 1] if at <= count else self.more
            if form is not None and form.lacks_generated(words[at]):
                return True
        return False

    def refuse(self, name: str, words: Words, rules: MachineRules) -> None:
        """Raise TryAgain for such a command, since each node would make up another value."""
        if not self.finds(words):
            return
        arguments = zip(chain(self.forms, repeat(self.more)), words[1:], strict=False)
        # This is always true from level 7 on. Below, nodes refuse the call only if the factory's
        # results vary, as those of `uuid4` do, and we must decide as they do.
        if rules.refuses_missing_defaults(arguments):
            raise TryAgain(f"'{name}' was not executed: it crossed an upgrade; send it again")
