"""The codecs of pydantic's models and dataclasses."""

from __future__ import annotations

import operator
from copy import deepcopy
from functools import cached_property, reduce
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values import hooks, models, notices
from pyraft_fast.machines._values.codecs import (
    GIVEN,
    TAG,
    Anything,
    Choice,
    RecordCodec,
)
from pyraft_fast.machines._values.plain import plain
from pyraft_fast.machines._values.purpose import INNER_ARGUMENT, SHOW, Purpose

EXTRAS: Final = Anything(Any)


class PydanticCodec(RecordCodec):
    """A pydantic dataclass.

    pydantic reads what a Redis client has written. A Python caller's value has been through the
    validators, so they run on a copy: they may refuse it, but do not double a price twice.
    """

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        if purpose.is_shown and models.has_own_output(type(value)):
            return models.output_of(value)
        generic = getattr(self.cls, "__pydantic_generic_metadata__", {}).get("origin")
        if type(value) is generic:
            return self.lower_fields(value, purpose)
        return super().lower_other(value, purpose)

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        if not purpose.has_limits:
            return super().lift_argument(data, purpose)
        names = {one.stored_name for one, _ in self.fields if one.missing is msgspec.UNSET}
        is_instance = names <= self.by_name(data).keys() or self.takes_stored_names(purpose)
        if purpose.is_text or not is_instance:
            return self._validated(data)
        fields = purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)
        made = self.make(fields)
        models.check(made, fields)
        return made

    def _validated(self, data: Any) -> Any:
        if isinstance(data, dict):
            data = {name: item for name, item in data.items() if name != TAG}
            for field, codec in self.fields:
                if field.missing is not msgspec.UNSET and _is_needed(self.cls, field.name):
                    data.setdefault(field.name, plain(codec.lower(field.missing, SHOW)))
        return models.validated(self.cls.__pydantic_validator__, data)


def _is_needed(cls: Any, name: str) -> bool:
    return bool(models.fields_of(cls)[name].is_required())


class Model(PydanticCodec):
    """A pydantic model. It is stored and answered by the names of its fields, not their aliases."""

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """pydantic reads a dict that a caller has sent in place of a model."""
        return not purpose.is_call and super().takes_stored_names(purpose)

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        if value.model_extra:
            data.update(EXTRAS.lower(value.model_extra, purpose))
        if purpose.is_call:
            data[GIVEN] = sorted(self.stored_names.get(one, one) for one in value.model_fields_set)

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        if not (isinstance(data, dict) and GIVEN in data):
            return self._validated(data)
        made = self.lift_extras(
            self.make(purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)), data
        )
        models.check(made, {**vars(made), **(made.model_extra or {})})
        return made

    def lift_extras(self, made: Any, data: dict[str, Any]) -> Any:
        config, fields = self.cls.model_config, vars(made)
        if config.get("use_enum_values"):
            fields.update({name: models.without_enum(field) for name, field in fields.items()})
        if config.get("extra") == "allow":
            known = (*fields, *self.stored_names.values(), TAG, GIVEN)
            extras = {key: data[key] for key in data if key not in known}
            object.__setattr__(made, "__pydantic_extra__", extras)
        if GIVEN in data:
            made.model_fields_set.clear()
            own = {stored: name for name, stored in self.stored_names.items()}
            given = msgspec.convert(data[GIVEN], list[str])
            made.model_fields_set.update(own.get(name, name) for name in given)
        if self.cls.__pydantic_post_init__:  # it sets private attributes, which are not stored
            copies: dict[int, Any] = {}
            deepcopy(fields, copies)
            derived = deepcopy(made, dict(copies))
            try:
                derived.model_post_init(None)
            except Exception as error:  # it checks new values, not stored ones
                notices.warn_underived(self.cls, error)
            private = hooks.point_back(derived.__pydantic_private__, copies, self.cls.__module__)
            object.__setattr__(made, "__pydantic_private__", private)
        return made


class ModelChoice(Choice):
    """A union with several models. pydantic picks one for an argument that names none."""

    @cached_property
    def _validator(self) -> Any:
        return models.adapter(reduce(operator.or_, [codec.cls for codec in self.maps]))

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        is_untagged = purpose.is_call and type(value) is dict and TAG not in value
        return value if is_untagged else Choice.lower_unlisted(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.is_argument and type(data) is dict and TAG not in data:
            return models.validated(self._validator, data)
        return Choice.lift(self, data, purpose)
