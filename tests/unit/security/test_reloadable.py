"""Objects that are built from files are rebuilt when the files change while a node runs."""

from pathlib import Path

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._security import reloadable
from pyraft_fast._security.reloadable import Reloadable
from pyraft_fast._security.secrets import read_secret, watch_secret
from pyraft_fast.errors import ConfigError

FIRST, SECOND = "the first secret of all", "the second secret of all"


def test_a_changed_file_counts_and_a_broken_one_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reloadable, "POLL_SECONDS", 0.0)
    file, lines = tmp_path / "secret", list[str]()
    file.write_text(f"\n {FIRST} \n")
    settings = Settings("1", "127.0.0.1:5010", cluster_secret_file=str(file))
    secret = watch_secret("secret", settings, lines.append)
    for text in ("short", FIRST[:20], "# Ansible managed\n"):
        file.write_text(text)
        assert secret.get() == secret.get() == [FIRST.encode()]
    file.unlink()
    assert secret.get() == [FIRST.encode()]
    assert "No such file" in str(secret.info()["problem"])
    assert ["the old one stays in use" in line for line in lines] == [True] * 4
    file.write_text(FIRST)
    assert secret.info() == {"name": "secret", "changes": 0, "problem": ""}
    file.write_text(f"{SECOND}\n{FIRST}")
    assert secret.get() == [SECOND.encode(), FIRST.encode()]
    assert (len(lines), secret.info()["changes"]) == (5, 1)


def test_refused_files_are_tried_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reloadable, "POLL_SECONDS", 0.0)
    monkeypatch.setattr(reloadable, "RETRY_SECONDS", 0.0)
    file, lines, reasons = tmp_path / "certificate", list[str](), ["not valid yet"] * 2

    def check(old: str, new: str) -> None:
        if reasons:
            raise ConfigError(reasons.pop())

    file.write_text("old")
    value = Reloadable("certificate", file.read_text, check, lambda: [str(file)], lines.append)
    file.write_text("newer")
    assert [value.get() for _ in range(3)] == ["old", "old", "newer"]
    assert len(lines) == 2


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "is empty"),
        (" \n\n", "is empty"),
        (f"{FIRST}\nshort", "fewer than 16 characters"),
        ("\n".join([FIRST] * 9), "more than 8 lines"),
    ],
)
def test_a_secret_that_protects_nothing_is_refused(text: str, why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        read_secret(text, None)
