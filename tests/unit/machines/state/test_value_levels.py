"""What a write stores depends on the cluster's level."""

from datetime import datetime
from zoneinfo import ZoneInfo

import numpy
import pytest
from msgspec.msgpack import decode

from tests.unit.machines.bench import Bench, machine


@pytest.mark.parametrize(("level", "offset"), [(4, ""), (6, ""), (7, "+05:30")])
def test_a_time_is_stored_with_its_offset_from_level_7(level: int, offset: str) -> None:
    run = Bench(machine({"t": dict[str, datetime]}), level=level)
    run(lambda m: m.t.update(a=datetime(2027, 1, 5, 9, tzinfo=ZoneInfo("Asia/Kolkata"))))
    stored = run.store.databases.enter("m.t").data["a"]
    assert decode(stored) == f"2027-01-05T09:00:00{offset}[Asia/Kolkata 0]"


def test_a_number_of_numpy_can_be_a_key() -> None:
    run = Bench(machine({"t": dict[int, float]}))
    run(lambda m: m.t.update({numpy.int64(3): numpy.mean([1, 2])}))
    assert repr(run(lambda m: m.t.copy())) == "{3: 1.5}"
