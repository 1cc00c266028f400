"""The numbers and answers that a node keeps for RAFT.ONCE."""

from typing import Any

import pytest

from pyraft_fast._commands.data import once
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.store import Store
from pyraft_fast.errors import Forgotten


def write_of(session: str, number: int = 1) -> NumberedWrite:
    return NumberedWrite(session, number, 1000, 0)


@pytest.mark.from_source
def test_short_answers_stay_when_long_ones_must_go(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(once, "ANSWERS_BYTES_MAX", 6000)
    monkeypatch.setattr(once, "CHECK_BYTES", 0)
    sessions = once.Once(Store(), lambda *_: None)
    for name, answer in (("short", 7), ("long", "x" * 4000), ("latest", "y" * 4000)):
        sessions.record(write_of(name), answer)
    assert sessions.find(write_of("short")).data == b":7\r\n"
    with pytest.raises(Forgotten):
        sessions.find(write_of("long"))


def test_digests_cover_the_numbers_but_not_the_answers() -> None:
    def digested(number: int, answer: str) -> list[Any]:
        store = Store()
        store.agree(Agreement(LEVEL))
        store.databases.is_digesting = True
        once.Once(store, lambda *_: None).record(write_of("session", number), answer)
        return store.databases.take_touched()

    assert digested(1, "a") == digested(1, "b") != digested(2, "a")
