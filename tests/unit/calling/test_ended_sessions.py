"""A copy of a write can arrive after its caller has ended its sessions. It must not run again."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._calling.operation import CommandKind, Operation
from pyraft_fast._calling.sessions import ClusterClock, Sessions, end_session_commands
from pyraft_fast._commands.data.once import SESSIONS, Once
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.store import Store
from pyraft_fast.errors import Forgotten

START_MS = 1_000_000


class Conversation:
    """Both sides of RAFT.ONCE, without a connection between them."""

    def __init__(self) -> None:
        self.store = Store()
        self.store.agree(Agreement(LEVEL))
        self.store.begin(START_MS)
        self._once = Once(self.store, lambda *_: 1)
        self._sessions = Sessions(keeps_types=False)
        self._clock = ClusterClock()
        self._clock.sample(START_MS, 0, 0)
        self.sent: list[list[Any]] = []

    def write(self, timeout_seconds: float) -> Operation:
        words = ["counter.add", "1"]
        kind = CommandKind(is_write=True)
        operation = Operation(self._sessions, self._clock, words, kind, 0, timeout_seconds)
        self.sent.append([*operation.envelope(0), *words])
        self.deliver(self.sent[-1])
        return operation

    def deliver(self, words: list[Any]) -> None:
        self._once.run(SimpleNamespace(store=self.store), words)

    def close(self) -> None:
        for _, until_ms, *names in end_session_commands(self._sessions.close()):
            self._once.end(until_ms, names)

    def deadline_ms(self, words: list[Any]) -> int:
        return self._once.parse(words).until_ms


@pytest.mark.parametrize("are_concurrent", [True, False], ids=["two sessions", "one session"])
@pytest.mark.parametrize("early_ms", [1000, 0])
def test_sessions_last_until_the_latest_deadline(are_concurrent: bool, early_ms: int) -> None:
    conversation = Conversation()
    patient = conversation.write(timeout_seconds=60)
    if not are_concurrent:
        patient.end()
    conversation.write(timeout_seconds=1).end()
    if are_concurrent:
        patient.end()
    conversation.close()

    copy = conversation.sent[0]
    conversation.store.begin(conversation.deadline_ms(copy) - early_ms)
    with pytest.raises(Forgotten):
        conversation.deliver(copy)

    conversation.store.begin(conversation.deadline_ms(copy) + 1000)
    assert not conversation.store.databases.enter(SESSIONS).data
