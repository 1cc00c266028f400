"""A password changes by editing its file, while the node serves."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._security import reloadable
from pyraft_fast._tools.data.connection_flags import read_password
from tests.unit.server.fake import FakeNode, running, service


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(reloadable, "POLL_SECONDS", 0.0)
    (tmp_path / "password").write_text("spring\n")
    return tmp_path / "password"


@pytest.fixture
def node(file: Path) -> Iterator[FakeNode]:
    with running(file.parent, password_file=str(file)) as started:
        yield started


def edit(node: FakeNode, file: Path, text: str) -> None:
    (draft := file.with_suffix(".new")).write_text(text)
    draft.replace(file)
    node.in_loop(service(node).refresh_status)


def accepted(node: FakeNode, *passwords: str) -> list[str]:
    with node.client() as client:
        return [word for word in passwords if client.ask(f'AUTH "{word}"') == "OK"]


def test_both_passwords_are_valid_between_two_edits(node: FakeNode, file: Path) -> None:
    with node.client() as client:
        assert client.ask("AUTH spring") == "OK"
        edit(node, file, "spring\r\nalso summer\r\n")
        assert accepted(node, "spring", "summer", "also") == ["spring", "summer"]
        assert accepted(node, r"spring\r\nalso summer")  # from a client that reads the whole file
        assert read_password(str(file), "UNSET") == "spring"
        edit(node, file, "summer\n")
        assert accepted(node, "spring", "summer") == ["summer"]
        assert client.ask("SET still in") == "OK"


def test_a_client_that_sends_both_lines_gets_in_throughout(node: FakeNode, file: Path) -> None:
    for text in ("spring", "spring\nalso summer", "also summer", "summer"):
        edit(node, file, text)
        assert accepted(node, r"spring\nalso summer", r"autumn\nalso winter") == [
            r"spring\nalso summer"
        ]
        assert bool(accepted(node, "summer")) == ("summer" in text)
    assert not accepted(node, r"a\nalso b\nalso summer"), "one AUTH is no list of guesses"


def test_the_lines_of_a_wrapped_password_are_no_passwords(node: FakeNode, file: Path) -> None:
    line = "bG9uZw+/" * 8
    edit(node, file, f"{line}\nAA==\n")
    assert accepted(node, line, "AA==", rf"{line}\nAA==") == [rf"{line}\nAA=="]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "holds no password"),
        ("spr", "incomplete"),
        ("# Ansible managed\n", "has a comment"),
        ("spring\nsummer\n", "with `also `"),
        ("springalso summer\n", "a line of its own"),
    ],
)
def test_a_spoilt_file_locks_nobody_out(node: FakeNode, file: Path, text: str, reason: str) -> None:
    edit(node, file, text)
    assert accepted(node, "spring", "spr", "summer", "") == ["spring"]
    assert any(reason in line for line in node.lines)
    assert node.engine.status.info()["files_refused"] == "password"
    assert not any("spr" in line.replace(str(file), "") for line in node.lines)


def test_a_stored_copy_does_not_keep_the_old_password_valid(node: FakeNode, file: Path) -> None:
    node.in_loop(lambda: users_of(node.store).change("default", [">spring", ">winter"]))
    edit(node, file, "summer")
    assert accepted(node, "spring", "summer", "winter") == ["summer"]


def test_a_late_start_does_not_bring_back_a_removed_password(file: Path) -> None:
    node = FakeNode(file.parent, password_file=str(file))
    file.write_text("summer")
    node.engine.start()
    try:
        assert accepted(node, "spring", "summer") == ["summer"]
    finally:
        node.engine.stop()
