"""The limits in an annotation, such as `gt=0` or `max_length=20`.

`msgspec.Meta`, annotated-types and pydantic's `Field` give them the same names, but not the same
meaning. To pydantic, Decimal("0.01") meets `ge=0.01`, although that float is a little larger. So
pydantic checks its own limits.
"""

import math
import operator
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Final

from msgspec import ValidationError

# The first match counts, so `datetime` must come before its base class, `date`.
LIMITED_CLASSES: Final = (str, int, float, Decimal, datetime, date, time, timedelta)


def _is_multiple(value: Any, step: Any) -> bool:
    if isinstance(value, float) or isinstance(step, float):  # 0.3 is a multiple of 0.1
        times = float(value) / float(step)
        return math.isfinite(times) and math.isclose(times, round(times))
    return not value % step


def _matches(value: Any, pattern: Any) -> bool:
    try:
        return re.search(pattern, value) is not None
    except re.error:  # the pattern may be for pydantic's engine, like \p{L}, so we cannot judge
        return True


# For each limit: its test of a value against the bound, and its text in an error.
RULES: Final[dict[str, tuple[Callable[[Any, Any], Any], str]]] = {
    "gt": (operator.gt, "a value > {}"),
    "ge": (operator.ge, "a value >= {}"),
    "lt": (operator.lt, "a value < {}"),
    "le": (operator.le, "a value <= {}"),
    "multiple_of": (_is_multiple, "a multiple of {}"),
    "min_length": (lambda value, limit: len(value) >= limit, "a length >= {}"),
    "max_length": (lambda value, limit: len(value) <= limit, "a length <= {}"),
    "pattern": (_matches, "a match of {!r}"),
    "tz": (lambda value, tz: (value.tzinfo is not None) == bool(tz), "a time with tz={}"),
}


class Limit:
    """One limit, such as `Limit("gt", 0)`.

    Passing a `regex_engine`, which is pydantic's setting of that name, marks any limit as
    pydantic's, even `gt`. pydantic then judges values of the LIMITED_CLASSES, unless it cannot
    build that limit for their class. In all other cases, the tests in RULES judge.
    """

    def __init__(self, name: str, bound: Any, regex_engine: str | None = None) -> None:
        self.name, self.bound, self._regex_engine = name, bound, regex_engine
        self._operator, self._wanted = RULES[name]
        self._tests: dict[type, Callable[[Any], Any]] = {}  # by the class of the value

    def check(self, value: Any) -> Any:
        """Return the value, or raise ValidationError. None always passes."""
        if value is None:
            return None
        test = self._tests.get(type(value))
        if test is None:
            test = self._tests[type(value)] = self._test_for(type(value))
        if not test(value):
            raise ValidationError(f"expected {self._wanted.format(self.bound)}")
        return value

    def _test_for(self, value_class: type) -> Callable[[Any], Any]:
        """Build the function that tells whether a value of the class `value_class` meets the limit.

        pydantic is told only of the standard base class, so that none of the program's validators
        runs.
        """
        standard = next((cls for cls in LIMITED_CLASSES if issubclass(value_class, cls)), None)
        # `tz` is msgspec's limit, which pydantic's `Field` lacks.
        if self._regex_engine is not None and standard is not None and self.name != "tz":
            import pydantic
            import pydantic_core

            # Only this one limit is to be judged, but pydantic refuses infinite decimals by
            # default.
            config: Any = {"regex_engine": self._regex_engine, "allow_inf_nan": True}
            hint: Any = Annotated[standard, pydantic.Field(**{self.name: self.bound})]
            with suppress(pydantic_core.SchemaError):  # it refuses `gt=0.5` for an int
                return pydantic.TypeAdapter(hint, config=config).validator.isinstance_python
        return lambda value: self._operator(value, self.bound)
