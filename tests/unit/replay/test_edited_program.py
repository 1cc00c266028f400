"""A restore never runs the log through other code without consent."""

from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from pyraft_fast._tools.data import rewind
from pyraft_fast._tools.replay.history import BEGINNING
from pyraft_fast.errors import StorageError

MOMENT = rewind.Moment(BEGINNING, 9, 0, 0)
CLEAN = {"missing": [], "surely_edited": [], "changed": [], "repairs": [], "index": MOMENT.last}
CLEAN |= {"differing": [], "differing_index": 0, "unchecked_count": 0, "checked_count": 5}
CLEAN |= {"has_old_outcomes": False}


@pytest.fixture
def restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Restores through a program whose replay ends with the given findings."""

    def run(accepts_changes: bool, **findings: Any) -> None:
        player = mock.MagicMock()
        player.__enter__().value.side_effect = [CLEAN | findings, None]
        monkeypatch.setattr(rewind, "ReplayProgram", lambda *_: player)
        rewind.write_moment(mock.Mock(), MOMENT, "shop.py", accepts_changes, str(tmp_path / "new"))

    return run


def test_an_edited_handler_needs_consent(restore: Callable[..., None]) -> None:
    with pytest.raises(StorageError, match=r"other code for 'sell'.*--accept-changes"):
        restore(accepts_changes=False, surely_edited=["sell"])
    restore(accepts_changes=True, surely_edited=["sell"])


def test_a_change_that_may_matter_needs_consent_if_outcomes_cannot_tell(
    restore: Callable[..., None],
) -> None:
    restore(accepts_changes=False, unchecked_count=1)
    restore(accepts_changes=False, changed=["sell"])
    with pytest.raises(StorageError, match=r"other code for 'sell'.*--accept-changes"):
        restore(accepts_changes=False, changed=["sell"], unchecked_count=1)


def test_a_replay_of_handlers_below_level_13_needs_consent(restore: Callable[..., None]) -> None:
    with pytest.raises(StorageError, match=r"lacks comparable outcomes.*--accept-changes"):
        restore(accepts_changes=False, unchecked_count=1, has_old_outcomes=True)
    restore(accepts_changes=True, unchecked_count=1, has_old_outcomes=True)


def test_a_replay_without_any_recorded_outcome_needs_consent(restore: Callable[..., None]) -> None:
    with pytest.raises(StorageError, match=r"cannot be checked.*--accept-changes"):
        restore(accepts_changes=False, unchecked_count=1, checked_count=0)
    restore(accepts_changes=True, unchecked_count=1, checked_count=0)
