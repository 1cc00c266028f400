"""Data that could be read in two ways are read rightly, refused or reported."""

from datetime import date
from uuid import UUID

import pytest

from tests.unit.machines.values.ways import form_of

ID = UUID(int=1)


@pytest.mark.parametrize(
    ("narrow", "added", "value"),
    [
        (list[UUID], list[date], [ID]),
        (dict[str, UUID], dict[str, date], {"a": ID}),
        (list[str], list[UUID], [str(ID)]),
        (str, UUID, str(ID)),
    ],
)
def test_a_value_from_before_its_type_was_widened_keeps_its_classes(narrow, added, value):
    old, new = form_of(narrow), form_of(added | narrow)
    assert new.read(old.word(value), True) == value
    assert new.take(old.reply(value, True)) == value
