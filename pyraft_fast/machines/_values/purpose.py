"""The options for one pass of a codec over a value.

The same codecs serve the state, arguments and answers, but the rules differ. For example, a
constraint is checked when a value is stored, and not when it is loaded. A `Purpose` holds such
rules as flags, and the constants below name the combinations in use.
"""

from typing import Any, Final, Protocol


class UnknownFieldsKeeper(Protocol):
    """An `UnknownFields`, whose module imports this one. `codec` is the record's codec."""

    def lifted(self, codec: Any, record: Any, unknown: dict[Any, Any]) -> None:
        """Remember the fields that a record's data had, and that its class lacks."""

    def lowered(self, codec: Any, record: Any, data: dict[Any, Any]) -> None:
        """Add those fields to the record's new data."""


class Purpose:
    """The rules of a pass, and its *notes*: the facts that `lift` has noticed about the data.

    The constants below serve all threads, and take no notes. To read notes, use a `noting` copy.
    """

    def __init__(self, *rules: str) -> None:
        self.rules = rules
        self.is_stored = "stored" in rules  # into or out of the state
        self.is_strict = "strict" in rules  # types must fit
        self.has_limits = "limits" in rules  # constraints must hold
        self.has_zones = "zones" in rules  # times keep the names of their zones
        # Times also keep their `fold`, which marks the hour that repeats when summer time ends.
        # Only `_legacy` uses "no folds".
        self.has_folds = self.has_zones and "no folds" not in rules
        self.is_key = "key" in rules  # equal values get the same spelling

        self.is_call = "call" in rules  # the data are words of a command
        self.is_argument = "argument" in rules  # `__post_init__` and validators may refuse it
        self.is_text = "text" in rules  # from a Redis client, so no hook has run yet

        self.is_answer = "answer" in rules  # the data are a command's result
        self.is_shown = "shown" in rules  # to a Redis client, as pydantic writes a model
        self.is_returned = "returned" in rules  # to a Python caller, who expects the same value
        self.is_local = "local" in rules  # to a caller in this process, who can share scalars

        # A model's data say which of its fields are set, unless that is all of them.
        self.has_given = (self.is_stored or self.is_returned) and "contents" not in rules
        self.is_converted = "converted" in rules  # a migrated timer's, perhaps lowered already
        # A probe asks whether data lack a generated default, and raises before the factory runs.
        self.is_probe = "probe" in rules
        self.is_legacy = "legacy" in rules  # below level 7: it stores and refuses just as 0.6 does
        # A value that would lose something is refused; see `losses`.
        self.is_exact = "exact" in rules
        # A record with attributes besides its fields ends the pass, so that they can be compared.
        self.finds_attributes = self.is_exact and "compared" not in rules

        self.unknown_fields: UnknownFieldsKeeper | None = None

        self.takes_notes = "notes" in rules
        self.lacks_default = False  # a field was missing, and got its default
        self.lacks_generated = False  # that default came from the program's code
        self.has_unknown = False  # the data have more fields than their class
        self.has_fallback = False  # an enum's `_missing_` has supplied a member
        self._substitutes: dict[Purpose, Purpose] = {}  # the noting copies that `lift_as` reuses

    def noting(self, unknown_fields: UnknownFieldsKeeper | None = None) -> Purpose:
        """Return a copy that takes notes. Only one thread may use it at a time."""
        purpose = Purpose(*self.rules, "notes")
        purpose.unknown_fields = unknown_fields
        return purpose

    def compared(self) -> Purpose:
        """Return a copy that lets undeclared attributes pass, since the caller compares them."""
        purpose = Purpose(*self.rules, "compared")
        purpose.unknown_fields = self.unknown_fields
        return purpose

    def lift_as(self, other: Purpose, lift: Any, data: Any) -> Any:
        """Call `lift(data, other)`, to lift an inner value under other rules.

        This serves arguments, whose readers ask for `has_unknown`, so only that note reaches this
        purpose. `unknown_fields` is not passed on: `UnknownFields.note` finds an argument's unknown
        fields afterwards.
        """
        if not self.takes_notes:
            return lift(data, other)
        if other not in self._substitutes:
            self._substitutes[other] = other.noting()
        substitute = self._substitutes[other]
        substitute.has_unknown = False
        value = lift(data, substitute)
        self.has_unknown |= substitute.has_unknown
        return value


# The state. ENCODE loads values, and encodes them leniently. STORE also checks their types, and
# STORE_LIMITED their constraints. KEEP and KEEP_LIMITED are these two for a command's own values,
# which must lose nothing.
ENCODE: Final = Purpose("stored", "zones")
STORE: Final = Purpose("stored", "zones", "strict")
STORE_LIMITED: Final = Purpose("stored", "zones", "strict", "limits")
KEEP: Final = Purpose(*STORE.rules, "exact")
KEEP_LIMITED: Final = Purpose(*STORE_LIMITED.rules, "exact")
LEGACY_ENCODE: Final = Purpose(*ENCODE.rules, "legacy")
LEGACY_STORE: Final = Purpose(*STORE.rules, "legacy")
LEGACY_STORE_LIMITED: Final = Purpose(*STORE_LIMITED.rules, "legacy")

# Comparing records, for which it does not matter which fields of a model are set.
CONTENTS: Final = Purpose(*ENCODE.rules, "contents")
KEY: Final = Purpose("key")

# Sending arguments. SEND is for a caller's own values, which must lose nothing. The third keeps
# only the offsets of time zones. The last is for the arguments of a converted timer.
CALL: Final = Purpose("call", "zones")
SEND: Final = Purpose(*CALL.rules, "exact")
CALL_WITH_OFFSETS: Final = Purpose("call")
CONVERTED_CALL: Final = Purpose("call", "zones", "converted")

# Reading the arguments of a Python caller, and of a Redis client, when the command runs. They need
# no "zones". If an argument names a zone, the node that receives it logs its final value as a
# prepared word, and such words are lifted with CALL instead.
ARGUMENT: Final = Purpose("call", "argument")
TEXT: Final = Purpose("call", "argument", "text")
# Reading them when they first arrive, which also checks their constraints.
NEW_ARGUMENT: Final = Purpose("call", "argument", "zones", "limits")
NEW_TEXT: Final = Purpose("call", "argument", "zones", "limits", "text")
# Reading those of a waiting timer, whose records have been through their validators already.
# `PydanticCodec` recognizes it by identity.
TIMER_ARGUMENT: Final = Purpose(*NEW_ARGUMENT.rules)
# Reading the fields of an argument that pydantic checks as a whole.
INNER_ARGUMENT: Final = Purpose("call", "argument", "zones")
# Finding out whether an argument lacks a generated default.
PROBE: Final = Purpose(*CALL.rules, "probe")

# Answers. RETURN is for Python callers, HAND_OVER for those in this process, and SHOW for Redis
# clients. Indexes use the bare ANSWER, to order pydantic's types by their text.
ANSWER: Final = Purpose("answer")
RETURN: Final = Purpose("answer", "zones", "returned")
# Reading an answer that `ValueType.encode_reply` has encoded like the state, for speed.
RECEIVE: Final = Purpose("answer", "zones", "stored")
HAND_OVER: Final = Purpose("answer", "zones", "returned", "local")
SHOW: Final = Purpose("answer", "shown")
# For an operator. It has the flags of SHOW, but codecs recognize it by identity, and mask secrets
# such as a `SecretStr` even outside a model.
INSPECT: Final = Purpose(*SHOW.rules)
