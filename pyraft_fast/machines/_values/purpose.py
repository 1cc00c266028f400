"""The rules of one pass of a codec. The state, arguments and answers differ only in these."""

from __future__ import annotations

from typing import Any, Final


class Purpose:
    """The rules of a pass, and what `lift` has noticed.

    The constants below serve all threads, and take no notes. To read notes, use a `noting` copy.
    """

    def __init__(self, *rules: str) -> None:
        self.rules = rules
        self.is_stored = "stored" in rules  # into or out of the state
        self.is_strict = "strict" in rules  # types must fit
        self.has_limits = "limits" in rules  # constraints must hold
        self.has_zones = "zones" in rules  # times keep the names of their zones
        self.has_folds = self.has_zones and "no folds" not in rules  # see `_zoned_times`
        self.is_key = "key" in rules  # equal values get the same spelling
        self.is_call = "call" in rules  # the data are words of a command
        self.is_argument = "argument" in rules  # `__post_init__` and validators may refuse it
        self.is_text = "text" in rules  # from a Redis client, so no hook has run yet
        self.is_answer = "answer" in rules
        self.is_shown = "shown" in rules  # to a Redis client, as pydantic writes a model
        self.is_returned = "returned" in rules  # to a Python caller, who expects the same value
        self.is_local = "local" in rules  # to a caller in this process, who can share leaves
        self.is_converted = "converted" in rules  # parts of the value may be data already
        self.is_probe = "probe" in rules  # it ends before the first default factory would run
        self.is_legacy = "legacy" in rules  # below level 7: it stores and refuses just as 0.6 does
        # It reports types that need care, unless it only tries an alternative of a union.
        self.warns = (self.is_strict or self.is_call) and "trial" not in rules
        self.carrier: Any = None  # the `UnknownFields` that are told of each record
        self.takes_notes = "notes" in rules
        self.lacks_default = False  # a field was missing, and got its default
        self.lacks_generated = False  # that default came from the program's code
        self.has_unknown = False  # the data have more fields than their class
        self.has_fallback = False  # an enum's `_missing_` has supplied a member
        self._substitutes: dict[Purpose, Purpose] = {}

    def noting(self, carrier: Any = None) -> Purpose:
        """A copy that takes notes, for one thread at a time."""
        purpose = Purpose(*self.rules, "notes")
        purpose.carrier = carrier
        return purpose

    def lift_as(self, other: Purpose, lift: Any, data: Any) -> Any:
        """Call `lift(data, other)`, and note here whether it has met unknown fields."""
        if not self.takes_notes:
            return lift(data, other)
        if other not in self._substitutes:
            self._substitutes[other] = other.noting()
        substitute = self._substitutes[other]
        substitute.has_unknown = False
        value = lift(data, substitute)
        self.has_unknown |= substitute.has_unknown
        return value


ENCODE: Final = Purpose("stored", "zones")  # and fetch
STORE: Final = Purpose("stored", "zones", "strict")
STORE_LIMITED: Final = Purpose("stored", "zones", "strict", "limits")
LEGACY_ENCODE: Final = Purpose(*ENCODE.rules, "legacy")
LEGACY_STORE: Final = Purpose(*STORE.rules, "legacy")
LEGACY_STORE_LIMITED: Final = Purpose(*STORE_LIMITED.rules, "legacy")
TRIAL: Final = Purpose(*STORE.rules, "trial")
LEGACY_TRIAL: Final = Purpose(*LEGACY_STORE.rules, "trial")
KEY: Final = Purpose("key")
CALL: Final = Purpose("call", "zones")
CALL_WITH_OFFSETS: Final = Purpose("call")
CONVERTED_CALL: Final = Purpose("call", "zones", "converted")
ARGUMENT: Final = Purpose("call", "argument")
TEXT: Final = Purpose("call", "argument", "text")
# The same before the log, and inside a value that pydantic checks as a whole.
NEW_ARGUMENT: Final = Purpose("call", "argument", "zones", "limits")
NEW_TEXT: Final = Purpose("call", "argument", "zones", "limits", "text")
INNER_ARGUMENT: Final = Purpose("call", "argument", "zones")
ANSWER: Final = Purpose("answer")
RETURN: Final = Purpose("answer", "zones", "returned")
RECEIVE: Final = Purpose("answer", "zones", "stored")  # an answer in its stored form
HAND_OVER: Final = Purpose("answer", "zones", "returned", "local")
SHOW: Final = Purpose("answer", "shown")
INSPECT: Final = Purpose(*SHOW.rules)  # for an operator, who sees no secret even outside a model
