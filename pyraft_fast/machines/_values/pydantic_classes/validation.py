"""Runs pydantic's validators on arguments, and translates their errors.

Validators are written for raw input, and `validated` gives them that. But a Python caller sends a
model that has been through them already, and may have changed it since. We must refuse it if it is
invalid, although a validator may also refuse its own result. So `check` and `parsed` try other
spellings of a value before they give up.
"""

import sys
from collections.abc import Collection
from contextlib import suppress
from copy import deepcopy
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import cache, partial
from typing import Any, Final
from uuid import UUID

import msgspec

from pyraft_fast.machines._values.pydantic_classes import pydantic_internals
from pyraft_fast.machines._values.pydantic_classes.models import aliases_of, fields_of, is_default
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import FIELDS_SET, is_root

BY_NAME_VERSION: Final = (2, 11)  # the first that can validate by field names in place of aliases
# `deepcopy` takes about 10 µs to rebuild one of the last six, which no validator can change.
IMMUTABLE: Final = frozenset(
    {str, int, float, bool, bytes, type(None), datetime, date, time, timedelta, Decimal, UUID}
)


def run_validator(validate: Any, data: Any) -> Any:
    """Call a validator, and raise its error as one line, in msgspec's ValidationError."""
    import pydantic_core

    try:
        return validate(data)
    except pydantic_core.ValidationError as error:
        found = [
            ": ".join(filter(None, [".".join(map(str, problem["loc"])), problem["msg"]]))
            for problem in error.errors()[:3]
        ]
        raise msgspec.ValidationError("; ".join(found)) from None


def validated(validator: Any, data: Any) -> Any:
    """The value that pydantic makes of a client's JSON. Raises msgspec's ValidationError."""
    import pydantic_core

    return run_validator(validator.validate_json, pydantic_core.to_json(data))


def parsed(adapter: Any, value: Any) -> Any:
    """Validate a scalar of an argument, or its JSON data if the validator crashes on the scalar.

    Our codec has already made an object such as a datetime, but the validator may expect the text.
    """
    try:
        return run_validator(adapter.validate_python, value)
    except TypeError, AttributeError:  # as from `BeforeValidator(datetime.fromisoformat)`
        data = adapter.dump_python(value, mode="json", round_trip=True, warnings=False)
    result = run_validator(adapter.validate_python, _with_secrets(data, value))
    # Prefer the original to an equal result, which has lost the name of its time zone in JSON.
    is_unchanged = type(result) is type(value) and result == value
    return value if is_unchanged else result


def check(value: Any, fields: dict[str, Any]) -> None:
    """Run the validators of a model on a copy of its fields. Raises msgspec's ValidationError.

    A validator need not accept its own result: `Base64Bytes` turns b"YWI=" into b"ab". Such a field
    passes if pydantic can read what it writes for it, as Python objects or as JSON.
    """
    cls = type(value)

    # Leave out the unset fields that still have their default, as the original input did: pydantic
    # normally does not validate a default, and a validator may ask which fields are set. A
    # dataclass does not record that, so all its fields with their default count as unset.
    unset = _with_default(cls, fields, fields.keys() - getattr(value, FIELDS_SET, ()))
    try:
        _validate(cls, fields, unset)
    except Exception as error:
        # In a model that was loaded from the state, all fields count as set. So try again without
        # any that have their default, and then with the failing ones as pydantic writes them.
        defaults = _with_default(cls, fields, set(fields))
        with suppress(Exception):
            return _validate(cls, fields, defaults)
        with suppress(Exception):
            return _validate(cls, fields | _as_written(value, error, "python"), defaults)
        try:
            return _validate(cls, fields | _as_written(value, error, "json"), defaults)
        except msgspec.ValidationError:
            # If a validator crashed the first time, this proper refusal is the better error.
            if not isinstance(error, msgspec.ValidationError):
                raise
        except Exception:  # the first error says more
            pass
        raise  # the first error


def _with_default(cls: Any, fields: dict[str, Any], names: set[str]) -> set[str]:
    """Those of `names` whose fields have their default."""
    if not names:
        return names
    infos = fields_of(cls)
    return {name for name in names & infos.keys() if is_default(infos[name], fields[name])}


@cache
def _validates_by_name() -> bool:
    return tuple(map(int, sys.modules["pydantic"].VERSION.split(".")[:2])) >= BY_NAME_VERSION


def _validate(cls: Any, fields: dict[str, Any], omitted: set[str]) -> None:
    """Validate a copy of the fields that are not `omitted`, and discard the result."""
    # A root model's only field is its whole input, and so cannot be left out.
    if omitted and not is_root(cls):
        fields = {name: field for name, field in fields.items() if name not in omitted}
    # Strict mode would refuse a dict for a dataclass, and the JSON data that `check` falls back on.
    validate = partial(pydantic_internals.validator_of(cls).validate_python, strict=False)

    if not _validates_by_name():
        run_validator(validate, _input(cls, _by_alias(cls, fields)))
        return

    try:
        run_validator(partial(validate, by_name=True, by_alias=False), _input(cls, fields))
    except Exception:
        # A model's `before` validator may look for the keys that its clients send.
        aliased = _by_alias(cls, fields)
        if aliased.keys() != fields.keys():
            with suppress(Exception):
                run_validator(partial(validate, by_name=True, by_alias=True), _input(cls, aliased))
                return
        raise


def _by_alias(cls: Any, fields: dict[str, Any]) -> dict[str, Any]:
    aliases = aliases_of(cls)
    return {aliases.get(name, name): field for name, field in fields.items()}


def _input(cls: Any, fields: dict[str, Any]) -> Any:
    """Copy the fields for a model's validator, which may change its input."""
    memo: dict[int, Any] = {}
    copy = {
        name: field if type(field) in IMMUTABLE else deepcopy(field, memo)
        for name, field in fields.items()
    }
    return copy["root"] if is_root(cls) else copy


def _as_written(value: Any, error: Exception, mode: str) -> dict[str, Any]:
    """Serialize the fields that a validation error names, or all if it names none."""
    serializer = pydantic_internals.serializer_of(value)
    write = partial(serializer.to_python, value, by_alias=False, round_trip=True, warnings=False)
    written = write()
    if mode == "json":
        written = _with_secrets(write(mode="json"), written)
    if is_root(type(value)):
        return {"root": written}

    # `run_validator` has raised `error` while it handled pydantic's, which lists the fields.
    problems: Any = getattr(error.__context__, "errors", list)()
    names = {problem["loc"][0] for problem in problems if problem["loc"]} & written.keys()
    return {name: written[name] for name in names or written}


def _with_secrets(data: Any, value: Any) -> Any:
    """JSON data with the secrets of their value, in place of the asterisks that pydantic writes."""
    if hasattr(value, "get_secret_value"):
        return value.get_secret_value()
    if isinstance(data, dict) and isinstance(value, dict) and len(data) == len(value):
        return dict(zip(data, map(_with_secrets, data.values(), value.values()), strict=True))
    if isinstance(data, list) and isinstance(value, Collection) and len(data) == len(value):
        return [*map(_with_secrets, data, value)]
    return data
