"""Takes the place of the attributes that a record's hook has failed to compute.

A hook may refuse a record that was valid when it was stored, as for a date that must lie ahead.
The record must load all the same, or no write could repair it. But the hook has stopped halfway,
so `total` may still be 0. We let commands use the fields, and fail those that use anything else.
"""

from typing import Any, Final, NoReturn

from pyraft_fast.errors import CommandError

# Python looks up operators in the class, without asking `__getattr__`.
UNARY: Final = "bool str format int float index round abs neg pos len iter next enter"
OTHERS: Final = "call contains getitem setitem delitem lt le gt ge"
BINARY: Final = "add sub mul truediv floordiv mod divmod pow and or xor"


class Withheld:
    """An unknown value, any use of which raises CommandError with the text `problem`."""

    __slots__ = ("_problem",)

    def __init__(self, problem: str) -> None:
        self._problem = problem

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise CommandError(self._problem)

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("__"):  # libraries probe for such names
            raise AttributeError(name)
        self._refuse()

    def __eq__(self, other: object) -> bool:
        """Two loads of one model are equal, although pydantic compares private attributes."""
        return type(other) is Withheld or self._refuse()

    __hash__ = _refuse

    @property
    def __raft_advice__(self) -> str:
        """The end of the error for an attempt to store or send it."""
        return f": {self._problem}"

    def __deepcopy__(self, memo: dict[int, Any]) -> Withheld:
        return self

    def __repr__(self) -> str:
        return f"<{self._problem}>"


for _name in (*f"{UNARY} {OTHERS} {BINARY}".split(), *(f"r{name}" for name in BINARY.split())):
    setattr(Withheld, f"__{_name}__", Withheld._refuse)
