"""The codecs of pydantic's models and dataclasses.

They are stored field by field like any record, and loaded without validation. Arguments are
validated, in one of two ways:

- Raw input, such as a Redis client's JSON or a dict in place of a model, goes to pydantic, which
  makes the instance.
- A Python caller's instance has been through the validators already. We rebuild it as it was, and
  run them on a copy. They may refuse it, but cannot add the tax to a price twice.

An instance is recognized by the entry GIVEN in its data, which carries a model's
`model_fields_set`. Stored data and answers have that entry only if some field is not set.

To rebuild an instance, we lift its fields with INNER_ARGUMENT, which checks no limits. Then
`validation.check` runs the validators on a copy of the whole, and raises if they refuse it.

The node that receives a call usually *prepares* such an argument: it runs the validators, and logs
their result. The command lifts that with CALL, which bypasses `lift_argument`, so the validators do
not run again.
"""

import operator
from functools import cached_property, reduce
from typing import Any, Final

import msgspec
from msgspec import inspect as msgspec_types

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store.rules import EXACT_TYPES, WHOLE_VALUES
from pyraft_fast.machines._values.codecs import (
    GIVEN,
    TAG,
    Anything,
    Choice,
    Codec,
    RecordCodec,
    Scalar,
)
from pyraft_fast.machines._values.data.plain import plain
from pyraft_fast.machines._values.losses import loaded_attributes
from pyraft_fast.machines._values.purpose import (
    ENCODE,
    INNER_ARGUMENT,
    SHOW,
    Purpose,
)
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals, validation
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import EXTRA, FIELDS_SET
from pyraft_fast.machines._values.records import hooks
from pyraft_fast.machines._values.records.record_fields import RecordField

NAMES: Final = list[str]


class PydanticCodec(RecordCodec):
    """The base of the codecs for models and dataclasses."""

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        if purpose.answer.is_shown and models.has_own_output(type(value)):
            return models.output_of(value)

        # `Page(...)` may stand for the declared `Page[Order]`, which pydantic makes a subclass.
        generic = pydantic_internals.generic_origin_of(self.cls)
        if type(value) is generic:
            return self.lower_fields(value, purpose)
        return super().lower_other(value, purpose)

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        # A dataclass is validated only when the argument first arrives, which `has_limits` shows.
        # Any other pass reads it later, or as a part of a record that pydantic checks as a whole,
        # and treats the class like a plain dataclass.
        if not purpose.has_limits:
            return super().lift_argument(data, purpose)

        # Without GIVEN, a dataclass's data count as an instance if they have every field, apart
        # from those with `Stored(missing=...)`, which the caller's release may not have yet. They
        # also count if a field at any depth is renamed (`takes_stored_names`): a Python caller then
        # sends the stored names, which pydantic could not read.
        names = {field.stored_name for field, _ in self.fields if field.missing is msgspec.UNSET}
        if purpose.call.is_timer:  # its instance lacks the fields that the class has gained
            names &= {field.stored_name for field, _ in self.fields if field.is_required}
        sent = self.by_name(data).keys()
        is_instance = GIVEN in sent or names <= sent or self.takes_stored_names(purpose)
        if purpose.call.is_text or not is_instance:
            return self._validated(data)

        fields = purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)
        model = self.make(fields)
        validation.check(model, fields)
        return model

    def _validated(self, data: Any) -> Any:
        """Let pydantic make an instance from raw input. Raises ValidationError.

        It knows neither a union's tag nor `Stored(missing=...)`, so we deal with those first.
        """
        if isinstance(data, dict):
            data = {name: item for name, item in data.items() if name != TAG}
            for field, codec in self.fields:
                # Raw input is a new record, so the field's own default wins if there is one. SHOW
                # spells the value as a Redis client would, which pydantic can read.
                if field.missing is not msgspec.UNSET and _is_needed(self.cls, field.name):
                    data.setdefault(field.name, plain(codec.lower(field.missing, SHOW)))
        return validation.validated(pydantic_internals.validator_of(self.cls), data)


class Dataclass(PydanticCodec):
    """A pydantic dataclass. It does not know which fields are set, so its GIVEN is empty."""

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = super().lower(value, purpose)
        if purpose.is_call and type(value) is self.cls and entry_allows(WHOLE_VALUES):
            data[GIVEN] = []
        return data


def _is_needed(cls: Any, name: str) -> bool:
    return bool(models.fields_of(cls)[name].is_required())


def _lacks_none(codec: Codec) -> bool:
    """Whether None does not fit a type."""
    members = getattr(codec, "members", [codec])
    scalars = [member for member in members if isinstance(member, Scalar)]
    return not any(
        scalar.allows(msgspec_types.NoneType, msgspec_types.AnyType) for scalar in scalars
    )


class Model(PydanticCodec):
    """A pydantic model. It is stored and answered by the names of its fields, not their aliases."""

    def set_fields(self, fields: list[tuple[RecordField, Codec]]) -> None:
        super().set_fields(fields)
        self._untyped = Anything(is_exact=True)
        self._extras: Codec = self._untyped  # the codec of each extra field

        # A placeholder is a default that only means "not given", and does not fit its field's type:
        # pydantic's MISSING, or the None in `age: int = None`.
        infos = models.fields_of(self.cls)
        self._placeholders: dict[int, Any] = {}  # by the position of the field
        for at, (field, codec) in enumerate(self.fields):
            default = infos[field.name].default
            is_placeholder = default is models.missing() or (default is None and _lacks_none(codec))
            # If a field with `Stored(missing=...)` were left out, it would come back as that value.
            if is_placeholder and field.missing is msgspec.UNSET:
                self._placeholders[at] = default
        self.may_omit = bool(self._placeholders)

    def set_extras(self, codec: Codec) -> None:
        """Use the type that the class declares for its extra fields, in the annotation of EXTRA."""
        self._extras = codec

    def omit(self, value: Any, items: list[Any], purpose: Purpose) -> None:
        """Leave out MISSING, and in an argument also the None of an unset `age: int = None`.

        The receiver would refuse that None as an int. If the field is absent, it gets its default.
        """
        for at, placeholder in self._placeholders.items():
            field, _ = self.fields[at]
            is_unset = purpose.is_call and field.name not in value.model_fields_set
            if items[at] is placeholder and (placeholder is not None or is_unset):
                items[at] = msgspec.UNSET

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """Whether a dict in place of this model is sent with the stored names of its fields.

        In a call it is not, since pydantic will parse it, and knows only the names in the class.
        """
        return not purpose.is_call and super().takes_stored_names(purpose)

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        if value.model_extra and self._extras is self._untyped:
            data.update(self._untyped.lower(value.model_extra, purpose))
        elif value.model_extra:
            for name, item in value.model_extra.items():
                data[name] = self._lower_extra(item, purpose)

    # An extra field that does not fit its type counts as plain data. pydantic does not check an
    # assignment, and a stored entry may be a field of another release.

    def _lower_extra(self, item: Any, purpose: Purpose) -> Any:
        try:
            return self._extras.lower(item, purpose)
        except msgspec.ValidationError, TypeError:
            return self._untyped.lower(item, purpose)

    def _lift_extra(self, data: Any) -> Any:
        try:
            return self._extras.lift(plain(data), ENCODE)  # the copy keeps `data` intact
        except msgspec.ValidationError, TypeError:
            return data

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        # Unlike a dataclass, a model is validated even without `has_limits`. That cannot change an
        # instance, since GIVEN identifies it, and it is checked only on a copy.
        if not (isinstance(data, dict) and GIVEN in data):  # raw input
            return self._validated(data)
        model = self.lift_extras(
            self.make(purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)), data
        )
        validation.check(model, {**vars(model), **(model.model_extra or {})})
        return model

    def lift_extras(self, model: Any, data: dict[str, Any] | None) -> Any:
        """Do the steps of pydantic's constructor that remain once the fields are set."""
        config, fields = self.cls.model_config, vars(model)
        if config.get("use_enum_values"):
            fields.update({name: models.without_enum(field) for name, field in fields.items()})
        if config.get("extra") == "allow":
            known = (*fields, *self.stored_names.values(), TAG, GIVEN)
            extras = {key: data[key] for key in data if key not in known} if data else {}
            if self._extras is not self._untyped:
                extras = {key: self._lift_extra(item) for key, item in extras.items()}
            object.__setattr__(model, EXTRA, extras)

        if data is not None and GIVEN in data:
            given = msgspec.convert(data[GIVEN], NAMES)
            if self.stored_names:
                own = {stored: name for name, stored in self.stored_names.items()}
                given = [own.get(name, name) for name in given]
            object.__setattr__(model, FIELDS_SET, set(given))
        elif data is not None and entry_allows(EXACT_TYPES):
            # A field that the class has gained since has its default, and so is not set.
            lacking = [field.name for field, _ in self.fields if field.stored_name not in data]
            model.model_fields_set.difference_update(lacking)
            model.model_fields_set.update(model.model_extra or ())

        if pydantic_internals.has_post_init(self.cls):
            self.derive_private(model)
            loaded_attributes.remember(self, model)
        return model

    def derive_private(self, model: Any) -> None:
        """Set the private attributes, which are not stored."""
        hooks.derive_private(model)


class ModelChoice(Choice):
    """A union with several models. pydantic picks one for an argument that names none."""

    @cached_property
    def _validator(self) -> Any:
        # `maps` are the alternatives whose data are dicts. Here, those are the models.
        return models.adapter(reduce(operator.or_, [codec.cls for codec in self.maps]))

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        # The value is no instance of these models. A dict without a tag is sent as it is, so that
        # pydantic can choose its model in `lift`.
        is_untagged = purpose.is_call and type(value) is dict and TAG not in value
        return value if is_untagged else Choice.lower_unlisted(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.call.is_argument and type(data) is dict and TAG not in data:
            return validation.validated(self._validator, data)
        return Choice.lift(self, data, purpose)
