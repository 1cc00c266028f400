"""Keeps the type of a number that a handler has stored, when a command adds to it.

Redis stores every number as text. But if HINCRBY turned a handler's {"left": 1} into {"left": "0"},
then `if record["left"]` would still be true, and the last pen would be sold again.
"""

from decimal import MAX_PREC, Context, Decimal, InvalidOperation
from math import isfinite
from typing import Final

from pyraft_fast._native._scalars import scalar_text
from pyraft_fast._store import rules
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import NOT_FLOAT
from pyraft_fast.errors import CommandError

# A program may have changed its thread's context, and differently on each node.
_EXACT: Final = Context(prec=MAX_PREC, traps=[InvalidOperation])
_EXPONENT_MAX: Final = 10_000  # adding 0e-999999999 exactly would give a billion digits


def typed_integer(store: Store, old: object, total: int) -> object:
    """The value that INCRBY or HINCRBY stores in place of `old`."""
    if store.level < rules.TYPED_NUMBERS or not isinstance(old, (int, Decimal)):
        return str(total)
    return total if isinstance(old, int) else Decimal(total)


def typed_fraction(store: Store, old: object, amount: object, total: str) -> tuple[object, str]:
    """The value that INCRBYFLOAT or HINCRBYFLOAT stores in place of `old`, and its reply.

    `total` is the sum as Redis computes it, to about 19 digits. That is enough for a float, but a
    Decimal or an int gets the exact sum. An int becomes a float if it gains a fraction, as in
    Python. Raises CommandError.
    """
    if store.level < rules.TYPED_NUMBERS or not isinstance(old, (int, float, Decimal)):
        return total, total

    exact = _EXACT.add(_decimal_of(old), _decimal_of(str(amount)))
    if isinstance(old, Decimal):
        return exact, scalar_text(exact)
    if not isfinite(float(exact)):
        raise CommandError("increment would produce NaN or Infinity")
    if isinstance(old, int) and exact == int(exact):
        return int(exact), str(int(exact))
    return float(exact), total


def _decimal_of(number: str | float | Decimal) -> Decimal:
    try:
        value = _EXACT.create_decimal(repr(number) if isinstance(number, float) else number)
    except InvalidOperation:
        raise CommandError(NOT_FLOAT) from None
    if abs(value.adjusted()) > _EXPONENT_MAX:
        raise CommandError(NOT_FLOAT)
    return value
