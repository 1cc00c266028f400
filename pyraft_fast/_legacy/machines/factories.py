"""Default factories below level 7, where a read cannot have a default stored.

Those releases read a factory's bytecode, and let a command use its result at once if that looked
constant. A logged command must be refused, or not, just as it was then.
"""

import builtins
from contextlib import suppress
from typing import Any, get_origin

import msgspec

from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._values.purpose import CALL
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import class_behaviour, record_fields
from pyraft_fast.machines._values.records.record_fields import CONSTANT_FACTORIES, RecordField
from pyraft_fast.machines._values.value_type import ValueType


def varies(factory: Any) -> bool:
    """Whether a default factory may give another value each time. None stands for no factory."""
    factory = get_origin(factory) or factory  # as in `default_factory=list[int]`
    if factory is None or factory in CONSTANT_FACTORIES:
        return False
    if models.is_record(factory):
        has_hook = bool(class_behaviour.post_init_of(factory))
        return has_hook or any(map(_is_varying, record_fields.list_fields(factory)))
    code = getattr(factory, "__code__", None)
    if code is None or code.co_freevars or code.co_argcount:
        return True
    if any(isinstance(const, type(code)) for const in code.co_consts):  # a function inside it
        return True
    scope = {**vars(builtins), **factory.__globals__}
    used = {id(scope.get(name)) for name in code.co_names}
    return not used.issubset(map(id, CONSTANT_FACTORIES))


def _is_varying(field: RecordField) -> bool:
    return field.is_generated and varies(field.factory)


def item_lacks_varying(form: ValueType, stored: Any) -> bool:
    """Whether a stored value lacks a field whose factory varies."""
    with suppress(msgspec.ValidationError):
        return type(stored) is bytes and _lacks_varying(form, decode(stored), form.fetch(stored))
    return False


def word_lacks_varying(form: ValueType, word: Any) -> bool:
    """Whether an argument lacks a field whose factory varies."""
    with suppress(msgspec.DecodeError, ValueError, TypeError):  # its command fails either way
        return _lacks_varying(form, form.data_in(word), form.parse(word, CALL))
    return False


def _lacks_varying(form: ValueType, data: Any, value: Any) -> bool:
    for record in records_in(form.codec, data, value):
        if any(_is_varying(field) for field, _ in record.lacking):
            return True
    return False
