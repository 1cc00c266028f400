"""`ValueType`, through which the rest of a node handles the values of one annotation.

Each field, parameter and return type of a machine has one. This module builds it from the
annotation. It inherits its methods from `conversions`:

    lines = ValueType(list[Line], "Shop.lines")
    stored = lines.keep([Line("pen", 3)])      # msgpack
    lines.fetch(stored)                        # [Line("pen", 3)]
"""

from typing import Any, Final

import msgspec

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._values.annotations.hints import Scope
from pyraft_fast.machines._values.building.tree import TreeBuilder, UnfilledBuilder
from pyraft_fast.machines._values.codecs import Codec, RecordCodec, Scalar
from pyraft_fast.machines._values.conversions.keys import KeyConversions
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.purpose import STORE
from pyraft_fast.machines._values.traits import Traits

SIMPLE: Final = frozenset({str, int, float, bool, bytes})
# The arguments of a `ValueType`, without its builder.
Declaration = tuple[Any, str, Any, bool, Scope, tuple[type, str] | None, Any]


class ValueType(KeyConversions):
    """Reads, stores and answers the values of the type `kind`. Raises ConfigError if it cannot.

    - `where` names the place in the program that uses it, for errors.
    - `annotated` is `kind` with its constraints. With `is_argument`, validators count too.
    - `scope` is where quoted names in it are looked up.
    - `member` is the class and the attribute that have it, if they may fill in its type variables.
    - `unsent_default` is a parameter's default that is no value of the type, such as a sentinel.
    - `new_builder` is the class that builds the codecs. `_legacy` passes those of earlier releases.
    """

    def __init__(
        self,
        kind: Any,
        where: str,
        annotated: Any = None,
        is_argument: bool = False,
        scope: Scope = (),
        member: tuple[type, str] | None = None,
        unsent_default: Any = None,
        new_builder: type[TreeBuilder] = TreeBuilder,
    ) -> None:
        self.declaration = kind, where, annotated, is_argument, scope, member, unsent_default
        builder = new_builder(scope, has_checks=annotated is not None, is_argument=is_argument)
        written = kind
        try:
            if member is not None:
                kind, annotated = (builder.bind(one, *member) for one in (kind, annotated))
            root = builder.build(kind if annotated is None else annotated)
        except (TypeError, NameError, ValueError) as error:
            raise ConfigError(f"{where}: {error}") from None
        except RecursionError:
            raise ConfigError(f"{where}: its type is nested too deeply, or without end") from None

        # This is the type as a generic base class has it, with its variables. Answers, which have
        # no constraints, need none.
        self.declared = self
        if written != kind and annotated is not None:
            self.declared = ValueType(written, where, scope=scope, new_builder=new_builder)
            _allow_untyped(root.bare)
        traits = Traits(root.bare, builder.has_limits, builder.has_validators)
        _check_missing(where, traits)

        # Simple values are stored as they are, and others as msgpack. A `T` is not simple even
        # where it stands for `int`. Level 2 does not fill in type variables, and so has stored such
        # values as msgpack, which must stay readable.
        is_simple = (kind if self.declared is self else written) in SIMPLE
        KeyConversions.__init__(self, kind, root, traits, where, is_simple)
        self.unsent_default = unsent_default
        # Release 0.11 reads base64 unless the type is spelled `bytes`.
        self.takes_raw_text = builder.fills_all and traits.is_bytes and kind is not bytes
        if builder.fills_more and not is_argument:
            self.unfilled_root = _unfilled_root(self.declaration)
        compared = [codec for codec in traits.opaque if codec.has_records and builder.fills_all]
        for codec in compared:
            codec.is_compared = True
        self.differs_at_level_11: bool = builder.fills_all and (
            builder.differs_at_level_11
            or builder.fills_more
            or bool(compared)
            or (self.takes_raw_text and is_argument)
        )

        # If no write can change a value in place, a transaction need not encode it again to look
        # for changes. Being frozen is not enough for that: `object.__setattr__` changes a frozen
        # record, and an opaque class may be mutable although it has a hash.
        may_change = traits.allows_setattr or traits.has_changing_hashables
        self.is_fixed: bool = self.is_frozen and not may_change
        self.hides_changes = False  # `is_fixed` is an earlier release's mistake; set by `_legacy`

        # Below level 9, values must be written as release 0.8 does, and `level8_type` does that. If
        # it needs other codecs than ours, it is None until `_legacy` builds it from `declaration`.
        # The mistakes of releases 0.9 and 0.11 count too, since 0.8 shares them.
        has_old_codecs = (
            builder.differs_at_level_8 or traits.differs_at_level_9 or self.differs_at_level_11
        )
        self.level8_type: ValueType | None = None if has_old_codecs else self

    @property
    def is_frozen(self) -> bool:
        """Whether its values are not meant to be changed in place.

        A type that fills in the variables of a generic base class never counts as frozen.
        """
        return self.declared is self and not self.traits.is_mutable


def _unfilled_root(declaration: Declaration) -> Codec | None:
    try:
        return ValueType(*declaration, new_builder=UnfilledBuilder).root
    except ConfigError:
        return None


def _allow_untyped(root: Codec) -> None:
    """Level 2 does not fill in type variables, and so may have stored "3" for a `T` that is int."""
    records = (codec for codec in root.walk(set()) if isinstance(codec, RecordCodec))
    not_generic: set[Codec] = {one for one in records if not getattr(one.cls, "__parameters__", ())}
    for codec in root.walk(not_generic):
        if isinstance(codec, Scalar):
            codec.allow_untyped()


def _check_missing(where: str, traits: Traits) -> None:
    """Raise ConfigError if the value in a `Stored(missing=...)` does not fit its field."""
    for record in traits.records:
        for field, codec in record.fields:
            try:
                if field.missing is not msgspec.UNSET:
                    codec.lower(field.missing, STORE)
            except (msgspec.ValidationError, TypeError) as error:
                raise ConfigError(
                    f"{where}: {record.cls.__name__}.{field.name} cannot have {field.missing!r} "
                    f"where it is missing: {explained(error)}"
                ) from None
