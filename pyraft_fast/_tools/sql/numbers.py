"""Keeps decimals and large integers exact, although SQLite has only 64-bit integers and floats.

A float tells all decimals of up to 15 digits apart. So if even the total of a column has no more,
we store floats, with which every comparison is right. Any other column is *wide*: it holds text,
which the collation `decimal` compares by value. Our `sum` adds both kinds as decimals.

The collation and the functions `decimal_...` have the names that they have in the sqlite3 program.
"""

import decimal
import operator
import sqlite3
from collections.abc import Callable, Iterable
from decimal import Decimal
from enum import IntEnum
from functools import partial
from typing import Any, Final

COLLATION: Final = "decimal"
INTEGERS: Final = range(-(2**63), 2**63)
DIGITS_MAX: Final = 1000  # of a result; that is enough for the sum of any floats
EXACT: Final = decimal.Context(DIGITS_MAX, traps=[decimal.Inexact, decimal.InvalidOperation])
HALF_UP: Final = decimal.Context(DIGITS_MAX, decimal.ROUND_HALF_UP)
ACCEPT_FLOATS: Final = "accept floats with CAST(... AS REAL)"
ADVICE: Final = f"use decimal_add, decimal_sub or decimal_mul, or {ACCEPT_FLOATS}"
OPERATORS: Final = {"+": "checked_add", "-": "checked_sub", "*": "checked_mul"}
FLOAT_INTEGERS: Final = range(-(2**53), 2**53 + 1)
FLOATS: Final = decimal.Context(15, Emin=-300, Emax=300, traps=[decimal.Rounded, decimal.Subnormal])


class Exact(IntEnum):
    """How a value holds a decimal or a large integer."""

    NO = 0
    INTEGER = 1  # one of SQLite's, which a float would round
    NUMBER = 2  # a float that stands for a decimal
    TEXT = 3
    EITHER = 4  # of a name: it is text in one table, and a float in another


class FloatBudget:
    """Follows the total of a column's absolute values, to tell whether floats can hold them."""

    def __init__(self) -> None:
        self._total = Decimal(0)

    @property
    def is_kept(self) -> bool:
        return self._total.is_finite()

    def takes(self, values: Iterable[Any]) -> bool:
        """Add some values, and return whether floats still do."""
        try:
            with decimal.localcontext(FLOATS):
                self._total = sum(map(abs, filter(None, values)), self._total)
        except ArithmeticError, TypeError:
            self._total = Decimal("NaN")
        return self.is_kept


def exactness_of(values: list[Any], budget: Callable[[], FloatBudget]) -> Exact:
    """How SQLite must hold the numbers among some values. Only decimals call for the `budget`."""
    classes = {*map(type, values)}
    if Decimal in classes:
        numbers = [one for one in values if type(one) in (Decimal, int)]
        return Exact.NUMBER if budget().takes(numbers) else Exact.TEXT
    if int not in classes:
        return Exact.NO
    integers = values if len(classes) == 1 else [one for one in values if type(one) is int]
    low, high = min(integers), max(integers)
    if low in FLOAT_INTEGERS and high in FLOAT_INTEGERS:
        return Exact.NO
    return Exact.INTEGER if low in INTEGERS and high in INTEGERS else Exact.TEXT


def as_number(exact: Decimal | int) -> int | float | None:
    """The integer or float that has just this value, if SQLite has one."""
    if isinstance(exact, int):
        return exact if exact in INTEGERS else None
    return float(exact) if Decimal(repr(float(exact))) == exact else None


def _decimal(value: Any) -> Decimal:
    """A float counts as the shortest decimal that gives it, so 0.1 is a tenth."""
    try:
        return Decimal(repr(value) if type(value) is float else value)
    except ArithmeticError, TypeError:
        raise ArithmeticError(f"{value!r:.40} is not a number") from None


def _compare(first: str, second: str) -> int:
    ranks = _rank(first), _rank(second)
    return (ranks[0] > ranks[1]) - (ranks[0] < ranks[1])


def _rank(text: str) -> tuple[bool, Any]:
    """A collation must not fail, so other texts come after all numbers."""
    try:
        number = Decimal(text)
    except ArithmeticError:
        return True, text
    return (True, text) if number.is_nan() else (False, number)


class ExactFunctions:
    """Adds the functions to a connection. SQLite drops an exception's text, so `problem` has it."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.problem = ""
        connection.create_collation(COLLATION, _compare)
        for name, is_text in (("sum", False), ("decimal_sum", True)):
            factory: Any = partial(Sum, self, is_text)
            connection.create_window_function(name, 1, factory)
        average: Any = partial(Average, self, False)
        connection.create_window_function("avg", 1, average)
        for count in 1, 2:
            connection.create_function("round", count, self._round, deterministic=True)
        operations = {"add": EXACT.add, "sub": EXACT.subtract, "mul": EXACT.multiply}
        for name, operation in operations.items():
            function = partial(self._apply, operation)
            connection.create_function(f"decimal_{name}", 2, function, deterministic=True)
        for sign, plain in ("+", operator.add), ("-", operator.sub), ("*", operator.mul):
            checked = partial(self._check, sign, plain)
            connection.create_function(OPERATORS[sign], 2, checked, deterministic=True)

    def _check(
        self, sign: str, operation: Callable[[Any, Any], Any], first: Any, second: Any
    ) -> Any:
        if first is None or second is None:
            return None
        result = operation(first, second)
        if type(result) is int and result not in INTEGERS:
            problem = f"{first} {sign} {second} would be rounded: {ADVICE}"
            raise self.failure(ArithmeticError(problem))
        return result

    def _apply(self, operation: Callable[[Decimal, Decimal], Decimal], *values: Any) -> str | None:
        try:
            return None if None in values else f"{operation(*map(_decimal, values)):f}"
        except ArithmeticError as error:
            raise self.failure(error) from None

    def _round(self, value: Any, places: Any = 0) -> int | float | None:
        """SQLite's own would round 2.675 down, since the nearest float is a little less."""
        if value is None or places is None:
            return None
        try:
            exact, unit = _decimal(value), Decimal(1).scaleb(-max(int(_decimal(places)), 0))
            if exact.is_finite():
                exact = exact.quantize(unit, context=HALF_UP)
            if (number := as_number(value if type(value) is int else exact)) is None:
                raise ArithmeticError(f"round({value}) has too many digits: {ACCEPT_FLOATS}")
        except ArithmeticError as error:
            raise self.failure(error) from None
        return number if abs(number) > 2**53 else float(number)

    def failure(self, error: ArithmeticError) -> ArithmeticError:
        """Remember why a function fails, and return the error for raising."""
        self.problem = str(error)
        if isinstance(error, decimal.DecimalException):
            self.problem = f"a result is undefined, or has more than {DIGITS_MAX} digits"
        return error

    def take_problem(self) -> str:
        """Return the last problem, and forget it."""
        problem, self.problem = self.problem, ""
        return problem


class Sum:
    """An exact sum, which is also a window function. With `is_text`, its result is text."""

    def __init__(self, functions: ExactFunctions, is_text: bool) -> None:
        self._functions, self._is_text = functions, is_text
        self._whole, self._rest = 0, Decimal(0)
        self._count = self._float_count = 0

    def step(self, value: Any) -> None:
        if type(value) is int:
            self._whole += value
            self._count += 1
        elif value is not None:
            self._change(EXACT.add, value, 1)

    def inverse(self, value: Any) -> None:
        if value is not None:
            self._change(EXACT.subtract, value, -1)

    def _change(
        self, operation: Callable[[Decimal, Decimal], Decimal], value: Any, count: int
    ) -> None:
        try:
            self._rest = operation(self._rest, _decimal(value))
        except ArithmeticError as error:
            raise self._functions.failure(error) from None
        self._count += count
        self._float_count += count * (type(value) is float)

    def value(self) -> int | float | str | None:
        """The sum so far. A number that would be rounded is refused, unless floats went into it."""
        if not self._count:
            return None
        total = EXACT.add(self._rest, self._whole)
        if self._is_text:
            return f"{total:f}"
        if self._float_count:
            return float(total)
        number = as_number(int(total) if total.as_tuple().exponent == 0 else total)
        if number is None:
            # As text, it would compare and sort wrongly without any sign.
            advice = "use decimal_sum, which returns text"
            raise self._functions.failure(ArithmeticError(f"a sum has too many digits: {advice}"))
        return number

    finalize = value


class Average(Sum):
    """The float nearest to the exact mean. It is refused if that has fewer places than the sum."""

    def value(self) -> float | None:
        if not self._count:
            return None
        total = EXACT.add(self._rest, self._whole)
        mean = HALF_UP.divide(total, self._count)
        if not self._float_count and total.is_finite():
            shown = Decimal(repr(float(mean)))
            if HALF_UP.quantize(shown, total) != HALF_UP.quantize(mean, total):
                problem = f"an average has too many digits: use decimal_sum, or {ACCEPT_FLOATS}"
                raise self._functions.failure(ArithmeticError(problem))
        return float(mean)

    finalize = value
