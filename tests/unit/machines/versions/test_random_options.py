"""Random edits of every option that dataclasses, attrs, pydantic and msgspec have.

A record is stored in a random kind of place, and each release changes one option. If the check
passes, each value must read as before. If it fails, a node must refuse the release too. A class
that accepts the advised line must have that line in its plan.
"""

import dataclasses
import inspect
from collections import Counter
from datetime import UTC, datetime, timedelta
from enum import Enum
from random import Random

import attrs
import msgspec
import pydantic
import pytest

from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import CommandError, ConfigError
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import advised_line


class State(Enum):
    PAID = "paid"


class Other(msgspec.Struct, tag=True, frozen=True):
    pass


# The options of a field apply to `first_name`. Two values differ only in the case of that field.
SHARED = {
    "last_name": " Lee ",
    "state": State.PAID,
    "at": datetime(2027, 1, 2, tzinfo=UTC),
    "wait": timedelta(hours=3),
    "blob": b"abcd",
}
VALUES = [{"first_name": name, **SHARED} for name in ("Ann", "ANN")]
HINTS = {name: type(value) for name, value in VALUES[0].items()}


def flags(names):
    return dict.fromkeys(names.split(), (True, False))


def refuse_nothing(*arguments):
    return None


def new_dataclass(options, field_options):
    fields = [*HINTS.items()]
    fields.append((*fields.pop(0), dataclasses.field(**field_options)))
    return dataclasses.make_dataclass("Person", fields, **options)


def new_attrs(options, field_options):
    body = {"__annotations__": HINTS, "first_name": attrs.field(**field_options)}
    return attrs.define(type("Person", (), body), **options)


def new_model(options, field_options):
    fields = HINTS | {"first_name": (str, pydantic.Field(**field_options))}
    return pydantic.create_model("Person", __config__=options, **fields)


def new_struct(options, field_options):
    fields = [*HINTS.items()]
    fields.append((*fields.pop(0), msgspec.field(**field_options)))
    return msgspec.defstruct("Person", fields, **options)


DEFAULTS = {"default": ("x",), "default_factory": (str,)}
# For each library: the maker of a class, and the values of its options and of those of a field.
LIBRARIES = {
    "dataclasses": (
        new_dataclass,
        flags("init repr eq order unsafe_hash frozen match_args kw_only slots weakref_slot"),
        flags("init repr hash compare kw_only")
        | DEFAULTS
        | {"metadata": ({"a": 1},), "doc": ("a",)},
    ),
    "attrs": (
        new_attrs,
        flags(
            "repr unsafe_hash hash init slots frozen weakref_slot str auto_attribs kw_only "
            "cache_hash auto_exc eq order auto_detect getstate_setstate match_args force_kw_only"
        )
        | {
            "on_setattr": (attrs.setters.NO_OP,),
            "field_transformer": (lambda cls, fields: fields[::-1],),
        },
        flags("repr hash init kw_only order")
        | {
            "default": ("x",),
            "factory": (str,),
            "eq": (False, str.lower),
            "validator": (refuse_nothing,),
            "converter": (str.lower,),
            "metadata": ({"a": 1},),
            "type": (str,),
            "on_setattr": (attrs.setters.frozen,),
            "alias": ("given",),
        },
    ),
    "pydantic": (
        new_model,
        flags(
            "str_to_lower str_to_upper str_strip_whitespace frozen populate_by_name strict "
            "use_enum_values validate_assignment arbitrary_types_allowed from_attributes "
            "loc_by_alias allow_inf_nan validate_default validate_return hide_input_in_errors "
            "defer_build json_schema_serialization_defaults_required coerce_numbers_to_str "
            "validation_error_cause use_attribute_docstrings cache_strings validate_by_alias "
            "validate_by_name serialize_by_alias url_preserve_empty_path polymorphic_serialization"
        )
        | {
            "title": ("Someone",),
            "model_title_generator": (str,),
            "field_title_generator": (lambda name, info: name,),
            "str_min_length": (1,),
            "str_max_length": (50,),
            "extra": ("allow", "forbid", "ignore"),
            "alias_generator": (str.upper,),
            "ignored_types": ((range,),),
            "json_schema_extra": ({"a": 1},),
            "json_encoders": ({datetime: datetime.timestamp},),
            "revalidate_instances": ("always",),
            "ser_json_timedelta": ("float",),
            "ser_json_temporal": ("milliseconds",),
            "val_temporal_unit": ("milliseconds",),
            "ser_json_bytes": ("base64", "hex"),
            "val_json_bytes": ("base64", "hex"),
            "ser_json_inf_nan": ("strings",),
            "protected_namespaces": ((),),
            "plugin_settings": ({"a": {}},),
            "schema_generator": (None,),
            "json_schema_mode_override": ("validation",),
            "regex_engine": ("python-re",),
        },
        flags(
            "exclude frozen validate_default repr init init_var kw_only strict "
            "coerce_numbers_to_str deprecated allow_inf_nan fail_fast"
        )
        | DEFAULTS
        | dict.fromkeys(("alias", "validation_alias", "serialization_alias", "title"), ("given",))
        | dict.fromkeys(("gt", "ge", "description", "discriminator"), ("A",))
        | dict.fromkeys(("lt", "le"), ("z",))
        | dict.fromkeys(("alias_priority", "multiple_of", "min_length", "decimal_places"), (1,))
        | dict.fromkeys(("max_length", "max_digits"), (50,))
        | {
            "field_title_generator": (lambda name, info: name,),
            "examples": (["Ann"],),
            "exclude_if": (bool,),
            "json_schema_extra": ({"a": 1},),
            "pattern": (".*",),
            "union_mode": ("left_to_right",),
        },
    ),
    "msgspec": (
        new_struct,
        flags(
            "omit_defaults forbid_unknown_fields frozen eq order kw_only repr_omit_defaults "
            "array_like gc weakref dict cache_hash"
        )
        | {"tag": (True, "someone", None), "tag_field": ("kind",), "rename": ("camel", "upper")},
        DEFAULTS | {"name": ("given",)},
    ),
}


def test_the_edits_cover_every_option_of_the_installed_libraries():
    def parameters(function):
        return {*inspect.signature(function).parameters}

    expected = {
        "dataclasses": (parameters(dataclasses.dataclass) - {"cls"}, parameters(dataclasses.field)),
        "attrs": (parameters(attrs.define) - {"maybe_cls", "these"}, parameters(attrs.field)),
        "pydantic": (
            {*pydantic.ConfigDict.__annotations__},
            parameters(pydantic.Field) - {"extra"},
        ),
        "msgspec": (
            parameters(msgspec.defstruct) - {"name", "fields", "bases", "module", "namespace"},
            {"default", "default_factory", "name"},
        ),
    }
    assert {name: ({*one[1]}, {*one[2]}) for name, one in LIBRARIES.items()} == expected


# For each kind of place: the field's type, the contents for some records, and the way back to them.
PLACES = {
    "values": (
        lambda cls: dict[int, cls],
        lambda people: dict(enumerate(people)),
        lambda t: t.values(),
    ),
    "keys": (lambda cls: dict[cls, int], lambda people: dict.fromkeys(people, 0), list),
    "set": (lambda cls: dict[int, set[cls]], lambda people: {0: {*people}}, lambda t: t[0]),
    "union": (lambda cls: dict[int, list[cls | Other]], lambda people: {0: people}, lambda t: t[0]),
    "secret": (
        lambda cls: dict[int, pydantic.Secret[list[cls]]],
        lambda people: {0: pydantic.Secret(people)},
        lambda t: t[0].get_secret_value(),
    ),
}


def machine_of(record, place, accepts=()):
    return machine({"t": PLACES[place][0](record)}, accepts=accepts)


def contents(bench, place):
    """The stored records as texts, which also show the type of each value."""

    table = bench.lineage.newest.tables["t"]
    items = {
        table.key_of(name): table.form.fetch(table.committed_value(name)) for name in table.data
    }
    people = PLACES[place][2](items)
    return sorted(repr([getattr(person, name) for name in HINTS]) for person in people)


def play(library, place, rng):
    """Change each option in turn, starting from a few random ones, and count the outcomes."""
    make, of_class, of_field = LIBRARIES[library]
    options = {"frozen": True} if place in ("keys", "set") else {}
    if library == "msgspec":
        options |= {"tag": True} if place == "union" else {"array_like": rng.random() < 0.5}
    record = make(options, {})
    bench = Bench(machine_of(record, place)).migrate()
    bench(lambda m: m.t.update(PLACES[place][1]([record(**one) for one in VALUES])))
    settings, outcomes = [options, {}], Counter()

    edits = [(at, *edit) for at, one in enumerate((of_class, of_field)) for edit in one.items()]
    edits = [(at, name, value) for at, name, values in edits for value in values]
    for at, name, value in rng.sample(edits, len(edits)):
        # Some options exclude each other, so we forget a few, which is an edit too.
        edited = [{key: one[key] for key in one if rng.random() < 0.9} for one in settings]
        for attempt in (edited, [dict(options), {}]):
            attempt[at][name] = value
            try:
                record = make(*attempt)
                copy = Bench(machine_of(record, place), before=bench)
                break
            except ConfigError, TypeError, ValueError, RuntimeError:
                continue
        else:
            outcomes["invalid"] += 1
            continue

        before = contents(bench, place)
        found = machine_forecast(copy.store, copy.versions)
        if found["refused"]:
            outcomes["refused"] += 1
            if "cannot use" not in found["refused"][0]:  # only the check reads every value
                with pytest.raises(CommandError):
                    Bench(machine_of(record, place), before=bench).migrate()
            if "accepts=" in found["refused"][0]:
                line = advised_line(found["refused"][0])
                advised = Bench(machine_of(record, place, [line]), before=bench)
                found = machine_forecast(advised.store, advised.versions)
                assert line not in str(found["refused"])
                assert found["refused"] or line in str(found["changes"])
            continue
        outcomes["passed"] += 1
        settings = attempt
        bench = Bench(machine_of(record, place), before=bench).migrate()
        assert contents(bench, place) == before, (attempt, found["changes"])
    return outcomes


QUICK = [
    ("dataclasses", "set"), ("attrs", "keys"), ("pydantic", "values"), ("msgspec", "union"),
    ("msgspec", "values"),
]  # fmt: skip
# A model cannot be a key, and pydantic stores no other records inside a secret.
OTHERS = [
    (library, place)
    for library in LIBRARIES
    for place in PLACES
    if (library, place) not in QUICK and place != ("keys" if library == "pydantic" else "secret")
]
CASES = [(*pair, seed) for seed in range(3) for pair in QUICK + OTHERS]


@pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::UserWarning")
@pytest.mark.parametrize(("library", "place", "seed"), sample(len(QUICK), CASES))
def test_a_release_that_passes_reads_each_value_as_before(library, place, seed):
    outcomes = play(library, place, Random(seed))
    assert outcomes["passed"] > outcomes["invalid"], outcomes
