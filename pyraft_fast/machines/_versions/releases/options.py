"""Describes and compares what a record's class says about itself, beside its fields.

The catalog has these *options* by path, as it has labels. There are three kinds:

- Those in FREE cannot change how stored data are read, so they are left out.
- Those in LAYOUT decide where a value stands, or which values are equal. They need a converter.
- Any other may change, once the machine `accepts` that. This includes all that a later release of
  pydantic or msgspec adds, since we have not looked at them.

We make the instances of dataclasses and attrs classes without their libraries, so their options
matter only through `==` and `hash`.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast.machines._values.class_changes.places import places_in
from pyraft_fast.machines._values.codecs import Codec, ItemsCodec, MapCodec, RecordCodec
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals
from pyraft_fast.machines._values.records.record_fields import stated_names
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry, common_spelling
from pyraft_fast.machines._versions.catalog.history import Mark
from pyraft_fast.machines._versions.schemas.labels import Labels
from pyraft_fast.machines._versions.schemas.losses import KEYS, Cause, Loss
from pyraft_fast.machines._versions.schemas.schema import record_fields

# These names are stored, so they must not be reworded.
TAG_FIRST: Final = "the tag's place"
TAG: Final = "the tag"
EQUALITY: Final = "equality"
LAYOUT: Final = (TAG_FIRST, TAG, EQUALITY)
UNSET: Final = "unset"

# These are free even in a type that pydantic loads. The schema shows defaults and stored names.
COSMETIC: Final = frozenset({
    "alias", "alias_generator", "alias_priority", "arbitrary_types_allowed", "cache_strings",
    "default", "default_factory", "defer_build", "deprecated", "description", "examples",
    "field_title_generator", "from_attributes", "frozen", "hide_input_in_errors", "ignored_types",
    "init", "json_schema_extra", "json_schema_mode_override",
    "json_schema_serialization_defaults_required", "kw_only", "loc_by_alias",
    "model_title_generator", "populate_by_name", "protected_namespaces", "repr",
    "serialization_alias", "title", "use_attribute_docstrings", "validate_assignment",
    "validate_by_name", "validate_return", "validation_alias", "validation_error_cause",
})  # fmt: skip
FREE: Final = COSMETIC | {
    # We store and load a model without its validators and serializers.
    "allow_inf_nan", "coerce_numbers_to_str", "discriminator", "exclude", "exclude_if",
    "json_encoders", "polymorphic_serialization", "regex_engine", "revalidate_instances",
    "ser_json_bytes", "ser_json_inf_nan", "ser_json_temporal", "ser_json_timedelta",
    "serialize_by_alias", "str_max_length", "str_min_length", "str_strip_whitespace",
    "str_to_lower", "str_to_upper", "strict", "url_preserve_empty_path", "val_json_bytes",
    "val_temporal_unit", "validate_by_alias", "validate_default",
    # msgspec's. The schema shows `array_like`, and LAYOUT covers `eq` and tags where they matter.
    "array_like", "cache_hash", "dict", "eq", "forbid_unknown_fields", "gc", "omit_defaults",
    "order", "repr_omit_defaults", "tag", "tag_field", "weakref",
}  # fmt: skip
# These values of an option read stored data as its default does.
LIKE_DEFAULTS: Final = (("extra", "ignore"), ("extra", "forbid"), ("use_enum_values", False))


class Change(NamedTuple):
    """An option with another value, at a path such as "orders[].address"."""

    path: str
    name: str
    old: str
    new: str

    @property
    def line(self) -> str:
        """The text by which a class `accepts` this change."""
        return f"{self.name}={self.new} in {self.path}"

    def __str__(self) -> str:
        return f"in {self.path}, {self.name} changes from {self.old!r} to {self.new!r}"


# Describing


def options_in(root: Codec, start: str = "") -> Labels:
    """Return the options of all records and opaque types, under paths that begin with `start`."""
    hashed = {*root.walk(set())} if start == KEYS else _hashed_in(root)
    found: Labels = {}
    for inner, codec, is_outermost in places_in(root):
        path = start + inner
        if isinstance(codec, RecordCodec) and is_outermost:
            own = _own_options(codec.cls, FREE) | _layout(codec, path, codec in hashed)
            found.setdefault(path, {}).update(own)
        elif isinstance(codec, Opaque):
            found.setdefault(path, {}).update(_opaque_options(codec))
    return found


def _hashed_in(root: Codec) -> set[Codec]:
    """The types inside the keys of dicts, and inside the elements of sets."""
    hashed: set[Codec] = set()
    for codec in root.walk(set()):
        if isinstance(codec, MapCodec):
            hashed.update(codec.key.walk(set()))
        elif isinstance(codec, ItemsCodec) and codec.cls in (set, frozenset):
            hashed.update(codec.item.walk(set()))
    return hashed


def _layout(record: RecordCodec, path: str, is_hashed: bool) -> dict[str, str]:
    layout = {}
    if record.tag and record.is_array:
        layout[TAG_FIRST] = "first"
    elif record.tag and KEYS in path:  # a key is found by its exact text
        layout[TAG] = f"as {record.tag}"
    elif record.tag and path.endswith(")"):  # in a union, whose schema has only the tag's value
        layout[TAG] = f"under {min(record.tag)}"
    if is_hashed:
        layout[EQUALITY] = _equality_of(record)
    return layout


def _equality_of(record: RecordCodec) -> str:
    """Say when two instances count as one key or element."""
    cls = record.cls
    config = getattr(cls, "__struct_config__", None)
    if cls.__eq__ is object.__eq__ or (config and not config.eq):
        return "by identity"
    if cls.__hash__ is None or (config and not config.frozen):
        return "without a hash"
    # attrs can compare a field through a function, as in `eq=str.lower`.
    keyed = {one.name for one in getattr(cls, "__attrs_attrs__", ()) if one.eq_key}
    inexact = [
        field.stored_name
        for field, _ in record.fields
        if not field.is_compared or field.name in keyed
    ]
    return f"by all fields but {', '.join(sorted(inexact))}" if inexact else "by all fields"


def _opaque_options(codec: Opaque) -> dict[str, str]:
    """Describe a type that pydantic loads, and whose validators therefore see the stored data."""
    if not codec.has_records:
        return {"type": getattr(codec.cls, "__name__", UNSET).partition("[")[0]}
    options: dict[str, str] = {}
    for cls in sorted(codec.classes, key=lambda cls: cls.__name__):
        options |= _own_options(cls, COSMETIC)
    return options


def _own_options(cls: Any, free: frozenset[str]) -> dict[str, str]:
    """The options that a class of pydantic or msgspec sets itself, apart from the `free` ones."""
    options: list[tuple[str, str, Any]] = []  # with the prefix for an option of a field
    if issubclass(cls, msgspec.Struct):
        own, blank = _config_of(cls), _config_of(msgspec.Struct)
        options += [("", name, value) for name, value in _beyond(own, blank)]
    elif models.is_validated(cls):
        options += [("", name, value) for name, value in pydantic_internals.config_of(cls).items()]
        stored_names = {own: name for name, own in stated_names(cls).items()}
        for field, info in models.fields_of(cls).items():
            own, blank = (one.asdict()["attributes"] for one in (info, type(info)()))
            prefix = f"{stored_names.get(field, field)}."
            options += [(prefix, name, value) for name, value in _beyond(own, blank)]
    return {
        prefix + name: _text_of(value)
        for prefix, name, value in options
        if name not in free and (name, value) not in LIKE_DEFAULTS
    }


def _config_of(struct: Any) -> dict[str, Any]:
    config = struct.__struct_config__
    return {name: getattr(config, name) for name in dir(config) if not name.startswith("_")}


def _beyond(own: Mapping[str, Any], blank: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the options that differ from the library's defaults, which an update may extend."""
    return ((name, value) for name, value in own.items() if value is not blank.get(name))


def _text_of(value: Any) -> str:
    """A text that is the same in every process. Functions and other objects are just "set"."""
    return str(value) if isinstance(value, str | int | float | None) else "set"


# Comparing


def recorded_options(entry: CatalogEntry, field: str, declared: Labels) -> Labels:
    """Return the options with which a field was stored.

    Release 0.12 records only the place of tags, so we take its other options to be as `declared`.
    """
    if entry.history is None:
        return {}
    if entry.history.options is not None:
        return entry.history.options.get(field, {})

    marks = entry.history.display.marks.get(field, {})
    paths = record_fields("", entry.schema.get(field, {}))
    records = {common_spelling(path).rpartition(".")[0] for path in paths}
    found = {}
    for path, options in declared.items():
        # The mark of a secret hides any other at its path.
        if common_spelling(f"{path}.")[:-1] in records and marks.get(path) is not Mark.SECRET:
            found[path] = {name: value for name, value in options.items() if name != TAG_FIRST}
            if marks.get(path) is Mark.TAG_FIRST:
                found[path][TAG_FIRST] = "first"
    return found


def _changes(where: str, old: Labels, new: Labels) -> Iterator[Change]:
    for path in sorted(old.keys() & new.keys()):
        for name in sorted(old[path].keys() | new[path].keys()):
            before, after = old[path].get(name, UNSET), new[path].get(name, UNSET)
            if before != after:
                yield Change(where + path, name, before, after)


def layout_losses(where: str, old: Labels, new: Labels) -> list[Loss]:
    """Return a loss for each change that no class can accept."""
    return [
        Loss(Cause.REINTERPRETED, change.path, str(change))
        for change in _changes(where, old, new)
        if change.name in LAYOUT and not _is_newly_hashed(change)
    ]


def _is_newly_hashed(change: Change) -> bool:
    """Whether a class has only begun or ceased to be used in a set or a key, at any path."""
    return change.name == EQUALITY and UNSET in (change.old, change.new)


def other_changes(where: str, old: Labels, new: Labels) -> list[Change]:
    """Return the changes that a class must list in `accepts`."""
    return [change for change in _changes(where, old, new) if change.name not in LAYOUT]
