"""The context variables in which a machine's method or a read handler runs.

A method should behave alike in any thread, and whatever ran before it. So it starts without context
variables, except for a decimal context that is a copy of the node's. Making that copy costs more
than a short method does. So the next call gets the same one, if all of its bytes are as they were.
Any change shows there: `getcontext().prec = 3`, or the flag that an inexact division sets.
"""

import decimal
from contextvars import Context
from typing import Final

from pyraft_fast._native._records import has_memory_image, memory_image


def check_decimal_bytes() -> bool:
    """Whether a decimal context keeps its state in the object itself, as the C module's does."""
    context = decimal.Context(prec=9, rounding=decimal.ROUND_UP, traps=[], flags=[])
    changes = {"prec": 8, "rounding": decimal.ROUND_DOWN, "Emin": -7, "Emax": 7}
    changes |= {"capitals": 0 if context.capitals else 1, "clamp": 0 if context.clamp else 1}
    images = [memory_image(context)]
    for name, value in changes.items():
        setattr(context, name, value)
        images.append(memory_image(context))
    for signals in (context.flags, context.traps):
        signals[decimal.Inexact] = True
        images.append(memory_image(context))
    return len(set(images)) == len(images)


ARE_CHANGES_VISIBLE: Final = check_decimal_bytes()


class CallContext:
    """Gives one call after another a new `Context`, in which decimals round like `decimals`."""

    def __init__(self, decimals: decimal.Context) -> None:
        self._decimals = decimals.copy()
        self._image = memory_image(self._decimals)
        template = Context()
        template.run(decimal.setcontext, self._decimals)
        self.new = template.copy

    def is_unchanged(self) -> bool:
        """Whether the calls so far have surely left nothing that the next one could see."""
        return ARE_CHANGES_VISIBLE and has_memory_image(self._decimals, self._image)
