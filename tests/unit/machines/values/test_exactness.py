"""A value that fits its type comes back equal. One that cannot is refused, and never changed."""

from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import InitVar, dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from itertools import count
from typing import Annotated, Any, NamedTuple, NotRequired, Self
from zoneinfo import ZoneInfo

import attrs
import numpy
import pydantic
import pydantic_core
import pytest
from msgspec import ValidationError
from pydantic import BaseModel, Field, SecretStr, create_model
from pydantic_core import core_schema
from typing_extensions import TypedDict

from pyraft_fast._legacy.machines.former_codecs import former_type
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._values.data.plain import encode
from tests.unit.machines.values.ways import answered, form_of, model, sent, stored

WAYS = stored, sent, answered


def subclass(base: type) -> Any:
    return type("Special", (base,), {"__str__": lambda self: "another text"})


class Address(TypedDict):
    city: str
    floor: "NotRequired[int]"  # noqa: UP037  # as under `from __future__ import annotations`


class Tax(Enum):
    FULL = Decimal("0.19")


@dataclass
class Name:
    typed: "InitVar[str]"  # noqa: UP037
    folded: str = ""

    def __post_init__(self, typed: str) -> None:
        self.folded = typed.lower()


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (float, numpy.mean([1, 2])), (int, numpy.int64(3)), (bool, numpy.bool_(True)),
        (list[float | None], [numpy.float32(0.5)]), (dict[str, int], {numpy.str_("a"): 1}),
        (Any, {subclass(str)("mean"): numpy.float64(1.5)}), (str, subclass(str)("a")),
        (bytes, subclass(bytes)(b"a")), (Decimal, subclass(Decimal)("1.50")),
        (date, subclass(date)(2027, 1, 5)), (timedelta, subclass(timedelta)(3)),
        (datetime, subclass(datetime)(2027, 1, 5, 9, tzinfo=ZoneInfo("Asia/Kolkata"))),
        (Address, {"city": "Oslo"}), (Tax, Tax.FULL), (Tax | None, Tax.FULL), (Name, Name("A")),
    ],
)  # fmt: skip
def test_an_everyday_value_comes_back_equal(kind: Any, value: Any) -> None:
    assert [way(kind, value) for way in WAYS] == [value] * 3


@pytest.mark.parametrize("value", [Decimal(100), Decimal("-0"), Decimal("1.0"), 100], ids=repr)
def test_a_whole_decimal_does_not_become_an_int(value: Any) -> None:
    assert [repr(way(Decimal | int, value)) for way in WAYS] == [repr(value)] * 3


@pytest.mark.parametrize("base", [str, float])
def test_a_subclass_with_data_of_its_own_is_refused(base: type) -> None:
    value = subclass(base)(1)
    value.unit = "km"
    for way in WAYS:
        with pytest.raises((TypeError, ValidationError, CommandError)):
            way(base, value)


@pytest.mark.parametrize(("kind", "value"), [(Address, {"city": "Oslo"}), (Tax, Tax.FULL)])
def test_earlier_levels_store_nothing_that_their_release_cannot_read(kind, value) -> None:
    with pytest.raises(ValidationError):
        former_type(form_of(kind)).keep_legacy(value)


def test_a_redis_client_passes_an_init_var() -> None:
    assert form_of(Name).read('{"typed": "Ann"}').folded == "ann"
    with pytest.raises(ValidationError, match="missing required field `typed`"):
        form_of(Name).read("{}")


def test_a_default_of_attrs_may_depend_on_earlier_fields() -> None:
    @attrs.define
    class Post:
        title: str
        slug: str = attrs.Factory(lambda self: self.title.lower(), takes_self=True)

    form = form_of(Post)
    assert form.fetch(encode({"title": "Hi"})) == form.read('{"title": "Hi"}') == Post("Hi", "hi")


class User(BaseModel):
    token: SecretStr
    credit: int = Field(0, exclude=True)


class Salted(str):
    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.no_info_after_validator_function(
            lambda text: cls(text + "!"), core_schema.str_schema()
        )


class Weight:
    """It has no `__eq__`, and its serializer rounds."""

    def __init__(self, kilos: float) -> None:
        self.kilos = kilos


ROUNDED = Annotated[
    Weight, pydantic.PlainValidator(Weight), pydantic.PlainSerializer(lambda it: round(it.kilos))
]
ANN = User(token="abc", credit=5)


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("kind", "value"), [(Salted, Salted("a")), (ROUNDED, Weight(1.5))])
def test_a_value_that_pydantic_would_change_is_refused(way: Any, kind: Any, value: Any) -> None:
    with pytest.raises((TypeError, CommandError), match="would come back as"):
        way(kind, value)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Iterable[User], [ANN]), (Iterable[SecretStr], [ANN.token]),
        (OrderedDict[str, User], OrderedDict(a=ANN)), (OrderedDict[str, User], {"a": ANN}),
    ],
)  # fmt: skip
def test_any_container_keeps_secrets_and_excluded_fields(kind: Any, value: Any) -> None:
    assert [way(kind, value) for way in WAYS] == [value] * 3


@pytest.mark.parametrize("kind", [Iterable[Any], Iterable[str], Iterable[str] | None])
def test_a_redis_clients_json_gives_an_iterable_its_items(kind: Any) -> None:
    assert form_of(kind).read('["ab", "c"]') == ["ab", "c"]


def test_an_iterable_argument_may_be_a_generator_that_ends() -> None:
    assert sent(Iterable[int], (n for n in (1, 2))) == [1, 2]
    with pytest.raises(TypeError, match="at most"):
        sent(Iterable[int], count())


def test_use_enum_values_holds_inside_a_list() -> None:
    kind = model(list[Enum("Role", {"USER": "user"})], use_enum_values=True)
    assert stored(kind, kind(value=["user"])).value == ["user"]


class Patch(BaseModel):
    name: str = None
    assignee: str | None = None
    tags: list[str] = Field(default_factory=list)

    @pydantic.model_validator(mode="after")
    def has_one_field(self) -> Patch:
        if len(self.model_fields_set) != 1:
            raise ValueError("give exactly one field")
        return self


@pytest.mark.parametrize("fields", [{"name": "a"}, {"assignee": None}, {"tags": []}])
def test_a_patch_arrives_with_the_fields_that_were_set(fields: dict[str, Any]) -> None:
    assert sent(Patch, Patch(**fields)).model_dump(exclude_unset=True) == fields


@pytest.mark.parametrize("fields", [{}, {"name": None}])
def test_a_patch_that_pydantic_would_refuse_is_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(CommandError):
        sent(Patch, Patch.model_construct(**fields))


@pytest.mark.skipif(not hasattr(pydantic_core, "MISSING"), reason="needs pydantic 2.12")
@pytest.mark.parametrize("fields", [{}, {"value": None}, {"value": 1}])
def test_a_field_may_be_missing(fields: dict[str, Any]) -> None:
    kind = model(int | None | pydantic_core.MISSING, pydantic_core.MISSING)
    assert [way(kind, kind(**fields)).model_dump() for way in WAYS] == [fields] * 3


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        (Annotated[Decimal, Field(ge=0.01)], Decimal("0.01"), Decimal("0.009")),
        (Annotated[Decimal, Field(le=99.99)] | None, Decimal("99.99"), Decimal(100)),
        (Annotated[str, Field(pattern=r"^\w+$")], "हिन्दी", "line\n"),
        (list[Annotated[str, Field(pattern=r"^\p{Lu}")]], ["A"], ["a"]),
        (Annotated[timedelta, Field(gt=0)], timedelta(1), timedelta(0)),
        (Annotated[float, Field(gt=0.5)], 1, 0),
        (Annotated[pydantic.PositiveInt, Field(gt=-5)], -1, -5),
    ],
)
def test_pydantic_judges_its_own_limits(kind: Any, good: Any, bad: Any) -> None:
    holder = model(kind)
    assert (
        stored(kind, good) == sent(kind, good) == stored(holder, holder(value=good)).value == good
    )
    for hint, value in (kind, bad), (holder, holder.model_construct(value=bad)):
        with pytest.raises(ValidationError, match="expected a"):
            stored(hint, value)


def test_earlier_levels_judge_a_limit_as_their_release_did() -> None:
    with pytest.raises(ValidationError):
        form_of(Annotated[Decimal, Field(ge=0.01)]).keep_legacy(Decimal("0.01"), None, True)


MEETING = datetime(2027, 1, 5, 9, tzinfo=ZoneInfo("Asia/Kolkata"))


def test_a_time_keeps_its_instant_and_the_name_of_a_zone_that_is_gone() -> None:
    form = form_of(datetime)
    data = form.keep(MEETING).replace(b"Kolkata", b"Nowhere")
    assert form.fetch(data).isoformat() == MEETING.isoformat()
    assert form.keep(form.fetch(data)) == data


def test_a_time_keeps_its_instant_when_the_rules_of_its_zone_change() -> None:
    back = form_of(datetime).fetch(encode("2027-01-05T09:30:00+06:00[Asia/Kolkata 0]"))
    assert repr(back) == repr(MEETING)


def test_looking_at_a_time_without_an_offset_is_no_change() -> None:
    form, data = form_of(list[datetime]), encode(["2027-01-05T09:00:00[Asia/Kolkata 0]"])
    assert form.fetch(data) == [MEETING]
    assert form.keep([MEETING], before=data) == form.keep_legacy([MEETING]) == data


def test_an_extra_field_cannot_overwrite_a_validated_one() -> None:
    kind = model(int, Field(alias="amount"), extra="allow")
    for way in stored, sent:
        assert way(kind, kind(amount=1, note=2)).note == 2
        with pytest.raises(TypeError, match="has 'value' twice"):
            way(kind, kind(amount=1, value=2))


def test_models_that_share_many_parts_are_examined_once() -> None:
    kinds = [model(int, 0), model(int, 0)]
    for number in range(40):
        fields = {"left": (kinds[-1] | None, None), "right": (kinds[-2] | None, None)}
        kinds.append(create_model(f"Level{number}", **fields))
    assert stored(kinds[-1], kinds[-1]()) == kinds[-1]()


def test_an_enum_whose_members_are_records_gives_its_members_back() -> None:
    class Size(NamedTuple):
        width: int
        height: int

    class Paper(Size, Enum):
        A4 = 210, 297

    assert all(way(Paper, Paper.A4) is Paper.A4 for way in WAYS)


PARSED = Annotated[datetime, pydantic.BeforeValidator(datetime.fromisoformat)]


class Login(BaseModel):
    at: PARSED
    password: Annotated[SecretStr, Field(min_length=4), pydantic.BeforeValidator(str.strip)]


def test_a_validator_may_accept_only_the_text_that_pydantic_writes() -> None:
    login = Login(at="2026-01-01T09:00:00+01:00", password="abcd")
    assert sent(Login, login) == login
    assert repr(sent(PARSED, MEETING)) == repr(MEETING)


def test_such_a_validator_sees_a_secret_and_not_its_asterisks() -> None:
    with pytest.raises(CommandError, match="password"):
        sent(Login, Login.model_construct(at=MEETING, password=SecretStr("abc")))


@pytest.mark.parametrize("value", ["new", b"new", 3, 1.5])
def test_a_member_of_an_enum_fits_the_class_that_it_inherits(value: Any) -> None:
    kind = type(value)
    member = Enum("State", {"NEW": value}, type=kind).NEW
    assert [way(kind, member) for way in WAYS] == [value] * 3
    assert type(stored(kind, member)) is kind


class Folder(BaseModel):
    children: list[Self] = Field([], max_length=2)
    link: Self | None = None


class SharedFolder(Folder):
    owner: str = ""


@dataclass
class Step:
    name: Name
    following: Self | None = None


@pytest.mark.parametrize(
    "value",
    [
        Folder(children=[Folder(link=Folder())]),
        SharedFolder(children=[SharedFolder(owner="ann")]),
        Step(Name("A"), Step(Name("B"))),
    ],
)
def test_self_stands_for_the_declared_record(value: Any) -> None:
    assert [way(type(value), value) for way in WAYS] == [value] * 3


def test_a_type_with_self_that_release_0_6_left_to_pydantic_keeps_its_form() -> None:
    form = form_of(model(list[Folder], Field(min_length=1)))
    assert form.traits.is_opaque


@pytest.mark.parametrize("kind", [BaseModel, pydantic.SerializeAsAny[BaseModel] | None])
def test_base_model_itself_is_refused(kind: Any) -> None:
    with pytest.raises(ConfigError, match="declare the model's own class"):
        form_of(model(kind))


def test_a_redis_clients_word_gets_the_alternative_that_keeps_all_of_it() -> None:
    class Town(TypedDict):
        city: str

    assert form_of(Town | Address).read('{"city": "A", "floor": 2}') == {"city": "A", "floor": 2}
    assert form_of(Iterable[str] | str).read("abc") == "abc"
    assert form_of(Iterable[str] | str).read('["a"]') == ["a"]
