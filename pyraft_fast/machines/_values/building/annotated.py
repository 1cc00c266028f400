"""Builds the codec of a type such as `Annotated[int, Gt(0)]`: that of `int`, wrapped in a check.

The limits may come from msgspec, annotated-types or pydantic, which disagree in corner cases. A
model that pydantic accepts must be storable, so we let pydantic judge the limits that are its own.

Release 0.6 judges all limits with Python's operators, and old log entries must replay as they ran
there. So the codec of a stored value also gets a *legacy check*, which does the same.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values import stored
from pyraft_fast.machines._values.annotations import constraints
from pyraft_fast.machines._values.building.builder import Builder, unchecked
from pyraft_fast.machines._values.codecs import Codec
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals

REGEX_ENGINE: Final = "rust-regex"  # pydantic's default


def build_annotated(
    builder: Builder,
    hint: Any,
    metadata: Iterable[Any],
    limits: Iterable[Any],
    default: Any = msgspec.UNSET,
) -> Codec:
    """The codec of `Annotated[hint, *metadata]`, with a check of its `limits`.

    `limits` is all of `metadata`, or empty if the caller wants no check. The metadata may also tell
    pydantic how to write a class that we refuse. `default` is that of a pydantic field, and always
    passes the check.
    """
    _, storage = stored.split_metadata([*metadata])
    # `Stored` belongs on a record's field or a union's alternative. Those have taken it out
    # before they get here, so this one stands where it would have no effect.
    if storage:
        raise stored.misplaced()

    make = partial(builder.build, hint)
    if metadata:
        codec = builder.or_opaque(constraints.annotate(hint, metadata), make)
    else:
        codec = make()
    if not builder.context.has_checks:
        return codec

    # Validators run only on arguments. On a stored value, they would take effect at each write.
    builder.has_validators |= builder.is_argument and constraints.has_validator(limits)
    check_with = partial(constraints.check_of, hint, limits, builder.is_argument, default)
    check = check_with(_regex_engine(builder, limits))
    # An argument needs no legacy check, which `Checked` runs only on values that are stored.
    if check is None or builder.is_argument:
        return builder.checked(codec, check)

    is_in_model = any(map(models.is_validated, builder.context.outer_classes))
    if is_in_model and constraints.converts(limits):
        # pydantic checks the limits before its validator changes the value. We see only the
        # result, which may rightly break them.
        check = unchecked  # with None, `checked` would drop the legacy check too
    # Without a regex engine, `check_with` makes the legacy check.
    return builder.checked(codec, check, check_with(None))


def _regex_engine(builder: Builder, limits: Iterable[Any]) -> str | None:
    """The engine for pydantic's patterns, or None if the limits are not pydantic's.

    With an engine, `check_of` lets pydantic judge the limits, except msgspec's. With None, it
    uses Python's operators. The nearest pydantic class around the annotation decides.
    """
    for cls in reversed(builder.context.outer_classes):
        if models.is_validated(cls):
            config = pydantic_internals.config_of(cls)
            return str(config.get("regex_engine", REGEX_ENGINE))
    return REGEX_ENGINE if any(map(models.is_pydantic, limits)) else None
