import pytest
from seats import Seats, Taken


def test_a_seat_is_sold_once(cluster):
    cluster[Seats].book("a1", "ann")
    cluster.change_leader()
    with pytest.raises(Taken):
        cluster[Seats].book("a1", "bob")
