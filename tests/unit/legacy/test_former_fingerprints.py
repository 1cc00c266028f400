"""A machine's write is recognized by the fingerprint that an older Python gave it."""

import decimal
import typing
from itertools import islice
from types import NoneType

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._legacy.machines.former_fingerprints import TEXTS_MAX, former_codes, spellings
from pyraft_fast.machines._classes.shape import shape_of


class Seat:
    pass


# As Python 3.12 prints them
TEXTS = [
    "typing.Optional[int]",
    "int | None",
    "None | decimal.Decimal",
    "typing.Union[int, str, NoneType]",
    f"typing.List[typing.Optional[{__name__}.Seat]]",
    "dict[str, list[int | None]]",
    "dict[str, None]",
    "typing.Tuple[typing.Optional[int], NoneType]",
    "tuple[typing.Union[int, str], ...]",
    "typing.Optional[typing.Literal['a | b', None]]",
    "typing.Optional[list[int | str]]",
]


@pytest.mark.parametrize("text", TEXTS)
def test_type_is_spelled_as_an_older_python_did(text: str) -> None:
    names = {"typing": typing, "decimal": decimal, "NoneType": NoneType}
    kind = eval(text.replace(f"{__name__}.", ""), globals() | names)
    assert [text] in spellings([kind])


def test_plain_class_keeps_its_repr() -> None:
    assert next(spellings([int])) == ["<class 'int'>"]


def test_every_mix_of_twelve_unions_is_tried() -> None:
    tried = islice(spellings([int | None] * 12), TEXTS_MAX)
    assert len({*map(tuple, tried)}) == 2**12


class Sign(Machine):
    text: str = ""

    @write
    def pad(self, width: int) -> None:
        self.text = f"{self.text:{width}}"


def test_write_with_a_nested_format_has_its_fingerprints_of_python_3_12_1() -> None:
    shape = shape_of(Sign)
    assert (3460708313, 4130913805) in former_codes(shape, shape.methods["pad"])
