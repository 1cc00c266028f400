"""A migration keeps all that is stored, or else it is refused."""

from typing import Any

import pytest

from pyraft_fast import converts
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.machines._versions.migrating import migration
from pyraft_fast.machines._versions.serving.default_writer import DEFAULTS_STEP
from tests.unit.machines.migrations import step, text
from tests.unit.machines.releases import holding, release


def test_migrate_must_replace_every_item_whose_type_has_changed() -> None:
    def replacing(*keys: str) -> Any:
        def migrate(self: Any, version: int) -> None:
            for key in keys:
                self.t[key] = "new"

        return release(old, {"t": dict[str, str]}, {"migrate": migrate})

    old = holding(int, 1)
    old(lambda m: m.t.update(b=2))
    partial = replacing("a")
    with pytest.raises(CommandError, match="stored as int, but declared as str"):
        partial.migrate()
    assert partial(lambda m: dict(m.t)) == {"a": 1, "b": 2}
    assert replacing("a", "b").migrate()(lambda m: dict(m.t)) == {"a": "new", "b": "new"}


def test_migrate_sees_a_renamed_table_with_its_converted_items() -> None:
    def migrate(self: Any, version: int) -> None:
        self.labels["copy"] = self.labels["a"]

    body = {"step": converts("labels", source="t")(text), "migrate": migrate}
    run = release(holding(int, 1), {"labels": dict[str, str]}, body).migrate()
    assert run(lambda m: dict(m.labels)) == {"a": "<1>", "copy": "<1>"}


@pytest.mark.parametrize(
    ("version", "is_frozen", "expected"), [(2, False, 5), (1, False, 1), (2, True, 1)]
)
def test_late_defaults_change_no_other_version_and_no_frozen_machine(
    version: int, is_frozen: bool, expected: int
) -> None:
    run = release(holding(int, 1), {"t": dict[str, int]}).migrate()
    step(run, "note", run.lineage.entry.but(is_frozen=is_frozen).encode())
    run.versions.apply(run.node, [MIGRATE, "m", version, DEFAULTS_STEP, "m.t", ["a", 1, 5]])
    assert run.directly(lambda m: m.t["a"]) == expected


def test_a_migration_that_was_edited_during_its_switch_does_not_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = release(holding(int, 1), {"t": dict[str, str]}, {"step": converts("t")(text)})
    monkeypatch.setattr(migration, "is_program_outdated", lambda: True)
    with pytest.raises(RaftException):
        run.migrate()
    assert run(lambda m: dict(m.t)) == {"a": 1}
