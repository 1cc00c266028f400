"""A password or secret means the same however it was saved and however it reaches the node."""

import argparse
import os
from pathlib import Path

import pytest

from pyraft_fast import raft
from pyraft_fast._config.passwords import (
    check_successor,
    read_password_file,
    read_password_variable,
)
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.files import check_files
from pyraft_fast._security.secrets import read_secret
from pyraft_fast.errors import ConfigError
from tests.unit.server.fake import running

SECRETS = {
    "PYRAFT_FAST_REQUIREPASS": "password",
    "PYRAFT_FAST_TLS_KEY_FILE_PASS": "tls_key_file_pass",
    "PYRAFT_FAST_CLUSTER_SECRET": "cluster_secret",
}
WORD = "correct horse, battery"
ENCODINGS = ["utf-8", "utf-8-sig"]


def settings(*flags: str) -> Settings:
    args = raft.parse_default_args(argparse.ArgumentParser(), ["-a", "127.0.0.1:5010", *flags])
    return Settings(args.nid, args.addr, **raft.settings_of(args))


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("end", ["", "\n", "\r\n", " \t\n\n"])
def test_every_way_of_saving_gives_the_same_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str, end: str
) -> None:
    file, data = tmp_path / "password", (WORD + end).encode(encoding)
    file.write_bytes(data)
    monkeypatch.setenv("WORD", os.fsdecode(data))
    assert read_password_file(str(file)) == read_password_variable("WORD") == WORD
    assert read_secret(None, str(file))[0] == WORD.encode()
    assert read_secret(os.environ["WORD"], None)[0] == WORD.encode()


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"])
def test_another_encoding_gives_no_other_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    file, data = tmp_path / "word", f"{WORD} café\r\n".encode(encoding)
    file.write_bytes(data)
    for name in ("password_file", "cluster_secret_file", "tls_key_pass_file"):
        with pytest.raises(ConfigError, match=r"/word is not UTF-8 .*; save the file as UTF-8"):
            check_files(Settings("1", "127.0.0.1:5010", **{name: str(file)}))

    text = os.fsdecode(data.replace(b"\0", b""))  # as from "$(cat word)"
    for name in ("password", "cluster_secret"):
        with pytest.raises(ConfigError, match="is not UTF-8"):
            check_files(Settings("1", "127.0.0.1:5010", **{name: text}))
    monkeypatch.setenv("WORD", text)
    with pytest.raises(ConfigError, match="WORD is not UTF-8"):
        read_password_variable("WORD")


def test_plain_ascii_in_utf_16_is_refused_although_it_is_valid_utf_8(tmp_path: Path) -> None:
    (tmp_path / "word").write_text(WORD, "utf-16-le")
    with pytest.raises(ConfigError, match="is not UTF-8"):
        read_password_file(str(tmp_path / "word"))


def test_the_key_of_a_secret_from_the_manual_is_its_text(tmp_path: Path) -> None:
    """Nodes of the previous release derive the same key during a rolling upgrade."""
    digits = b"9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
    (tmp_path / "secret").write_bytes(digits + b"\n")  # from `openssl rand -hex 32`
    assert read_secret(None, str(tmp_path / "secret")) == [digits]


@pytest.mark.parametrize(
    ("data", "said"),
    [(b" \n", "holds no password"), (b"x" * 20_000, "larger than")],
    ids=["blank", "large"],
)
def test_a_file_without_a_password_is_named(tmp_path: Path, data: bytes, said: str) -> None:
    (tmp_path / "word").write_bytes(data)
    with pytest.raises(ConfigError, match=f"/word .*{said}"):
        read_password_file(str(tmp_path / "word"))


@pytest.mark.parametrize("variable", SECRETS)
def test_a_secret_may_come_from_a_variable(monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    monkeypatch.setenv(variable, WORD)
    assert getattr(settings(), SECRETS[variable]) == WORD
    monkeypatch.setenv(variable, "\n")
    with pytest.raises(SystemExit):
        settings()


def test_a_file_may_be_a_pipe_and_overrides_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYRAFT_FAST_REQUIREPASS", "another")
    reader, writer = os.pipe()
    with open(reader), open(writer, "w") as pipe:
        pipe.write(WORD + "\n")
        pipe.close()
        assert settings("--requirepass-file", f"/dev/fd/{reader}").password == WORD


def test_consensus_gets_the_password_of_the_key_from_its_file(tmp_path: Path) -> None:
    (tmp_path / "word").write_text(WORD)
    given = Settings("1", "127.0.0.1:5010", tls_key_pass_file=str(tmp_path / "word"))
    assert Settings.from_serving(given.for_consensus()).tls_key_file_pass == WORD


def test_clients_log_in_with_or_without_the_line_end(tmp_path: Path) -> None:
    with running(tmp_path, password="word\n") as node, node.client() as client:
        assert client.ask("AUTH word") == "OK"
        assert client.ask('AUTH "word\\n"') == "OK"
        assert client.ask('AUTH "word "').startswith("-WRONGPASS")
    (warning,) = check_files(settings("--requirepass", "word\n"))
    assert "line end" in warning


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize(
    "comment",
    [
        "# Ansible managed",
        "#\r\n  # Do not edit\r\n#",
        "#" * 40,
        "; Ansible managed",
        "// by Puppet",
    ],
)
def test_a_comment_is_no_cluster_secret(tmp_path: Path, encoding: str, comment: str) -> None:
    file, text = tmp_path / "secret", f"{comment}\n{WORD}\n" + f"{comment}\n" * 9
    file.write_bytes(text.encode(encoding))
    assert read_secret(None, str(file)) == read_secret(text, None) == [WORD.encode()]
    assert check_files(settings("--cluster-secret-file", str(file))) == []


@pytest.mark.parametrize(
    "lines",
    [["#x7Tq-drawn-at-random"], ["//8Base64CanBeginSo", f"{WORD} # and this belongs to it"]],
)
def test_a_secret_that_resembles_a_comment_works(tmp_path: Path, lines: list[str]) -> None:
    file = tmp_path / "secret"
    file.write_text("\n".join([*lines, "", ""]))
    assert read_secret(None, str(file)) == [line.encode() for line in lines]
    warnings = check_files(settings("--cluster-secret-file", str(file)))
    assert ["has 2 secrets" in warning for warning in warnings] == [True] * (len(lines) - 1)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"# Ansible managed\n{WORD}", "has a comment"),
        ("3f9a7c1ealso 4b8d2e6a", "a line of its own"),
        ("3f9a7c1e also 4b8d2e6a", "a line of its own"),
        ("3f9a7c1e\nalso 4b8d2e6aalso 90c7f135", "a line of its own"),
        ("3f9a7c1e\n4b8d2e6a", "begin its line with `also `"),
        (f"{'3f9a7c1e' * 8}\n{'4b8d2e6a' * 8}", "begin its line with `also `"),
        ("3f9a7c1e\nalso ${NEW}", "placeholder"),
    ],
)
def test_a_start_and_a_reload_refuse_the_same_passwords(
    tmp_path: Path, text: str, said: str
) -> None:
    (tmp_path / "word").write_text(text)
    with pytest.raises(ConfigError, match=f"/word .*{said}"):
        check_files(settings("--requirepass-file", str(tmp_path / "word")))
    with pytest.raises(ConfigError, match=said):
        check_successor("another", text)


@pytest.mark.parametrize(
    "text",
    ["#x7Tq", "pigs can also fly", "a${b}c", '"quoted"', "$ecret", f"{'bG9uZw+/' * 8}\r\nAA=="],
)
def test_a_password_that_resembles_a_mistake_works(tmp_path: Path, text: str) -> None:
    (tmp_path / "word").write_bytes(text.encode())
    given = settings("--requirepass-file", str(tmp_path / "word"))
    assert (given.password, check_files(given)) == (text, [])
    check_successor("another", text)


@pytest.mark.parametrize("flag", ["--requirepass-file", "--cluster-secret-file"])
@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("# Ansible managed\n# Do not edit this file\n\n", "comment"),
        ("# Ansible managed\n", "comment"),
        ("#" * 40, "comment"),
        ("${THE_SECRET_OF_THE_SHOP}\n", "placeholder"),
        ('"{{ vault_secret_of_the_shop }}"', "placeholder"),
        ('""', "empty quotes"),
    ],
)
def test_a_template_without_its_value_is_refused(
    tmp_path: Path, flag: str, text: str, said: str
) -> None:
    (tmp_path / "word").write_text(text)
    with pytest.raises(ConfigError, match=said):
        check_files(settings(flag, str(tmp_path / "word")))


def test_the_node_gets_the_name_of_a_file_that_it_can_follow(tmp_path: Path) -> None:
    (file := tmp_path / "word").write_text(f"{WORD}\nalso #x7Tq")
    given = settings("--requirepass-file", str(file))
    assert given.password_file == str(file)
    (warning,) = check_files(given)
    assert "2 passwords are valid" in warning
