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


def test_a_write_can_copy_redis_keys_until_level_13() -> None:
    def copy(level: int) -> list[int]:
        run = Bench(machine({"prices": dict[str, int], "rows": list[list[int]]}), level=level)
        run.node.data.update(prices={"pen": 3}, rows=[[at] for at in range(2000)])
        run(lambda m: setattr(m, "prices", run.node.data["prices"]))
        run(lambda m: setattr(m, "rows", run.node.data["rows"]))
        with pytest.raises(RuntimeError, match="may change data"):
            run(lambda m: run.node.data["rows"][0].append(1))
        return run(lambda m: [m.prices["pen"], *m.rows[-1]])

    assert copy(12) == [3, 1999]
    with pytest.raises(RuntimeError, match="cannot read the Redis key 'prices'"):
        copy(13)
