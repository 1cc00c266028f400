"""The options for one pass of a codec over a value.

The same codecs serve the state, arguments and answers, but the rules differ. For example, a
constraint is checked when a value is stored, and not when it is loaded. A `Purpose` has exactly one
`Route`, which says where the data go, and any number of rules. Codecs read both as flags, for
speed. The constants below name the combinations in use.

    Purpose         the flags that every pass needs
      .call         a `CallRules`: the further flags of a command's arguments
      .answer       an `AnswerRules`: those of its answer
    NotingPurpose   a purpose that also collects facts about the data
"""

from enum import Enum, auto
from typing import Any, Final, Literal, Protocol


class Route(Enum):
    """The source or destination of the data in a pass."""

    STATE = auto()  # a store
    KEY = auto()  # the name of a table's item, in which equal values get the same spelling
    CALL = auto()  # the words of a command

    # The others are answers. A Python caller expects the same value back from the first three.
    REMOTE = auto()  # to a Python caller, as plain data
    LOCAL = auto()  # to a Python caller in this process, who can share scalars
    ENCODED = auto()  # to a Python caller, encoded like the state
    SHOWN = auto()  # to a Redis client, as pydantic writes a model
    BARE = auto()  # to nobody in particular, without what only Python could read


# Each of these is explained at the flag that it sets.
Rule = Literal[
    "strict",
    "limits",
    "exact",
    "compared",
    "zones",
    "no folds",
    "contents",
    "legacy",
    "argument",
    "text",
    "timer",
    "converted",
    "probe",
    "masked",
]


class UnknownFieldsKeeper(Protocol):
    """An `UnknownFields`, or the check of an argument's fields. `codec` is the record's codec."""

    def lifted(self, codec: Any, record: Any, unknown: dict[Any, Any]) -> None:
        """Remember the fields that a record's data had, and that its class lacks."""

    def lowered(self, codec: Any, record: Any, data: dict[Any, Any]) -> None:
        """Add those fields to the record's new data."""


class CallRules:
    """Says which kind of call a pass handles. All flags are false outside calls."""

    def __init__(self, rules: tuple[Rule, ...]) -> None:
        self.is_argument = "argument" in rules  # `__post_init__` and validators may refuse it
        self.is_text = "text" in rules  # from a Redis client, so no hook has run yet
        self.is_timer = "timer" in rules  # a waiting timer's, which validators have seen already
        self.is_converted = "converted" in rules  # a migrated timer's, perhaps lowered already
        # A probe asks whether data lack a generated default, and raises before the factory runs.
        self.is_probe = "probe" in rules


class AnswerRules:
    """Says who receives an answer. All flags are false outside answers."""

    def __init__(self, route: Route, rules: tuple[Rule, ...]) -> None:
        self.is_local = route is Route.LOCAL
        self.is_returned = self.is_local or route is Route.REMOTE  # plain data for a Python caller
        self.is_shown = route is Route.SHOWN
        self.is_masked = "masked" in rules  # secrets are hidden, even outside a model


NO_CALL: Final = CallRules(())
NO_ANSWER: Final = AnswerRules(Route.STATE, ())


class Purpose:
    """The rules of a pass. It never changes, so the constants below serve all threads."""

    def __init__(self, route: Route, *rules: Rule) -> None:
        self.route = route
        self.rules = rules

        # The route
        self.is_state = route is Route.STATE
        self.is_key = route is Route.KEY
        self.is_call = route is Route.CALL
        self.is_answer = not (self.is_state or self.is_key or self.is_call)
        self.is_stored = self.is_state or route is Route.ENCODED  # the data have the state's format
        self.call = CallRules(rules) if self.is_call else NO_CALL
        self.answer = AnswerRules(route, rules) if self.is_answer else NO_ANSWER

        # What is checked
        self.is_strict = "strict" in rules  # types must fit
        self.has_limits = "limits" in rules  # constraints must hold
        # A value that would lose something is refused; see `losses`.
        self.is_exact = "exact" in rules
        # A record with attributes besides its fields ends the pass, so that they can be compared.
        self.finds_attributes = self.is_exact and "compared" not in rules
        self.is_legacy = "legacy" in rules  # below level 7: it stores and refuses just as 0.6 does

        # What the data keep
        self.has_zones = "zones" in rules  # times keep the names of their zones
        # Times also keep their `fold`, which marks the hour that repeats when summer time ends.
        # Only `_legacy` uses "no folds".
        self.has_folds = self.has_zones and "no folds" not in rules
        # A model's data say which of its fields are set, unless that is all of them.
        self.has_given = (self.is_stored or self.answer.is_returned) and "contents" not in rules

        # Only a `NotingPurpose` has other values here. Codecs check them to skip needless work.
        self.takes_notes = False
        self.unknown_fields: UnknownFieldsKeeper | None = None

    def having(self, *rules: Rule) -> Purpose:
        """Return a purpose with the same route, and these rules besides its own."""
        return type(self)(self.route, *self.rules, *rules)

    def noting(self, unknown_fields: UnknownFieldsKeeper | None = None) -> NotingPurpose:
        """Return a copy that takes notes."""
        purpose = NotingPurpose(self.route, *self.rules)
        purpose.unknown_fields = unknown_fields
        return purpose

    def compared(self) -> Purpose:
        """Return a copy that lets undeclared attributes pass, since the caller compares them."""
        purpose = self.having("compared")
        purpose.unknown_fields = self.unknown_fields
        return purpose

    def lift_as(self, other: Purpose, lift: Any, data: Any) -> Any:
        """Call `lift(data, other)`, to lift an inner value under other rules."""
        return lift(data, other)

    # Codecs report these facts while they lift. Only a `NotingPurpose` keeps them.

    def note_missing(self, has_default: bool, is_generated: bool) -> None:
        """The data lack a field."""

    def note_unknown(self) -> None:
        """The data have a field that their class lacks."""

    def note_fallback(self) -> None:
        """An enum's `_missing_` has supplied a member."""


class NotingPurpose(Purpose):
    """A purpose with *notes*: the facts that `lift` has noticed about the data.

    Only one thread may use it at a time. To reuse it, first clear the notes that you will read.
    """

    def __init__(self, route: Route, *rules: Rule) -> None:
        Purpose.__init__(self, route, *rules)
        self.takes_notes = True
        self.lacks_default = False  # a field was missing, and got its default
        self.lacks_generated = False  # that default came from the program's code
        self.has_unknown = False
        self.has_fallback = False
        self._substitutes: dict[Purpose, NotingPurpose] = {}  # the copies that `lift_as` reuses

    def lift_as(self, other: Purpose, lift: Any, data: Any) -> Any:
        """This serves arguments, so only the notes that their readers ask for are passed on."""
        if other not in self._substitutes:
            self._substitutes[other] = other.noting(self.unknown_fields)
        substitute = self._substitutes[other]
        substitute.has_unknown = substitute.lacks_default = False
        value = lift(data, substitute)
        self.has_unknown |= substitute.has_unknown
        self.lacks_default |= substitute.lacks_default
        return value

    def note_missing(self, has_default: bool, is_generated: bool) -> None:
        self.lacks_default |= has_default
        self.lacks_generated |= is_generated

    def note_unknown(self) -> None:
        self.has_unknown = True

    def note_fallback(self) -> None:
        self.has_fallback = True


# The state. ENCODE loads values, and encodes them leniently. STORE also checks their types, and
# STORE_LIMITED their constraints. KEEP and KEEP_LIMITED are these two for a command's own values,
# which must lose nothing.
ENCODE: Final = Purpose(Route.STATE, "zones")
STORE: Final = Purpose(Route.STATE, "zones", "strict")
STORE_LIMITED: Final = Purpose(Route.STATE, "zones", "strict", "limits")
KEEP: Final = STORE.having("exact")
KEEP_LIMITED: Final = STORE_LIMITED.having("exact")
LEGACY_ENCODE: Final = ENCODE.having("legacy")
LEGACY_STORE: Final = STORE.having("legacy")
LEGACY_STORE_LIMITED: Final = STORE_LIMITED.having("legacy")

# Comparing records, for which it does not matter which fields of a model are set.
CONTENTS: Final = ENCODE.having("contents")
KEY: Final = Purpose(Route.KEY)

# Sending arguments. SEND is for a caller's own values, which must lose nothing. The third keeps
# only the offsets of time zones. The last is for the arguments of a converted timer.
CALL: Final = Purpose(Route.CALL, "zones")
SEND: Final = CALL.having("exact")
CALL_WITH_OFFSETS: Final = Purpose(Route.CALL)
CONVERTED_CALL: Final = Purpose(Route.CALL, "zones", "converted")

# Reading the arguments of a Python caller, and of a Redis client, when the command runs. They need
# no "zones". If an argument names a zone, the node that receives it logs its final value as a
# prepared word, and such words are lifted with CALL instead.
ARGUMENT: Final = Purpose(Route.CALL, "argument")
TEXT: Final = Purpose(Route.CALL, "argument", "text")
# Reading them when they first arrive, which also checks their constraints.
NEW_ARGUMENT: Final = Purpose(Route.CALL, "argument", "zones", "limits")
NEW_TEXT: Final = Purpose(Route.CALL, "argument", "zones", "limits", "text")
# Reading those of a waiting timer.
TIMER_ARGUMENT: Final = NEW_ARGUMENT.having("timer")
# Reading the fields of an argument that pydantic checks as a whole.
INNER_ARGUMENT: Final = Purpose(Route.CALL, "argument", "zones")
# Finding out whether an argument lacks a generated default.
PROBE: Final = CALL.having("probe")

# Answers. RETURN is the format for Python callers, and REPLY lowers to it without loss. HAND_OVER
# does that for callers in this process, and SHOW is for Redis clients. Indexes use the bare ANSWER,
# to order pydantic's types by their text.
ANSWER: Final = Purpose(Route.BARE)
RETURN: Final = Purpose(Route.REMOTE, "zones")
REPLY: Final = RETURN.having("exact")
# Reading an answer that `ValueType.encode_reply` has encoded like the state, for speed.
RECEIVE: Final = Purpose(Route.ENCODED, "zones")
HAND_OVER: Final = Purpose(Route.LOCAL, "zones", "exact")
SHOW: Final = Purpose(Route.SHOWN)
# For an operator, who must not see a `SecretStr`.
INSPECT: Final = SHOW.having("masked")
