"""The pages of a machine's state that the status page shows."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from typing import Any, NamedTuple

import pytest
from pydantic import SecretStr

from pyraft_fast import Machine, Timers, read, write
from pyraft_fast._output.redaction import SECRET_NAME, without_secret_values
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._preview import CELL_LENGTH_MAX, SINGLE_VALUES
from pyraft_fast.testing import Cluster


@dataclass
class Card:
    pin: SecretStr


@dataclass
class User:
    bio: str
    password_hash: str
    cards: list[Card]


class Login(NamedTuple):
    name: str
    password: str


class Site(Machine):
    users: dict[int, User]
    tokens: dict[str, SecretStr]
    logins: dict[str, Login]
    settings: dict[str, str]
    grids: dict[tuple[date, str], dict[tuple[int, int], bytes]]
    files: dict[bytes, int]
    paths: dict[str, int]
    chunks: dict[tuple[bytes, int], int]
    api_keys: dict[str, int]
    timers: Timers
    jwt_secret: str = "sesame"
    visits: int = 2**60 + 1
    owner: str

    @write
    def fill(self) -> None:
        for id in range(25):
            self.users[id] = User("x" * 1000, "sesame", [Card(SecretStr("sesame"))])
        del self.users[3]
        self.tokens["ann"] = SecretStr("sesame")
        self.logins["ann"] = Login("ann", "sesame")
        self.settings.update(db_password="sesame", color="red")
        self.grids[date(2030, 1, 1), "é"] = {(1, 2): b"\xff"}
        self.files.update({b"\xff\0": 1, b"\\xff": 2})
        self.paths.update({"a\nb": 1, "a\\nb": 2, "C:\\temp": 3})
        self.chunks[b"\xff", 1] = self.api_keys["sesame"] = 1
        self.timers.after(60, key="later").renew(SecretStr("sesame"))
        self.timers.after(60, key="again").fill()

    @write
    def renew(self, token: SecretStr) -> None:
        self.tokens["ann"] = token

    @read
    def token(self, name: str) -> SecretStr:
        return self.tokens[name]


@pytest.fixture(scope="module")
def site() -> Iterator[Cluster]:
    with Cluster(Site, nodes=1) as cluster:
        cluster[Site].fill()
        yield cluster


def page(site: Cluster, part: str, offset: int = 0, key: str | None = None) -> Any:
    return site.node.engine.status.preview("site", part, offset, key).get()


def test_a_record_has_a_column_per_field(site: Cluster) -> None:
    users = page(site, "")
    assert users["columns"] == ["key", "bio", "password_hash", "cards"]
    cut = "x" * CELL_LENGTH_MAX + "…"
    assert users["rows"][0] == ["0", cut, "(redacted)", '[{"pin": "(redacted)"}]']
    assert page(site, "users", key="0")["rows"][0][1] == "x" * 1000


def test_each_shown_key_can_be_looked_up_and_reveals_no_secret(site: Cluster) -> None:
    for part in page(site, "")["counts"]:
        shown = page(site, part)
        assert shown["rows"] and "sesame" not in str(shown)
        if part == "api_keys":
            assert shown["names"] == [None]
            continue
        for name, (key, *_) in zip(shown["names"], shown["rows"], strict=True):
            (row,) = page(site, part, key=name)["rows"]
            assert row[0] == key and "sesame" not in str(row)
    assert ["color", "red"] in page(site, "settings")["rows"]
    assert [row[2] for row in page(site, "timers")["rows"]] == ["(redacted)", "[]"]


def test_a_key_can_be_typed_as_it_is_shown(site: Cluster) -> None:
    for part in ("files", "paths", "grids", "users"):
        for key, *_ in page(site, part)["rows"]:
            assert page(site, part, key=key)["rows"][0][0] == key
    assert page(site, "paths", key="C:\\temp")["rows"] == [["C:\\\\temp", "3"]]


def test_single_values_share_a_table(site: Cluster) -> None:
    assert page(site, SINGLE_VALUES)["rows"][1:] == [
        ["visits", "int", str(2**60 + 1)],
        ["owner", "str", "(not set)"],
    ]


def test_an_offset_behind_the_end_gives_the_last_page(site: Cluster) -> None:
    assert [row[0] for row in page(site, "users", 10**30)["rows"]] == ["21", "22", "23", "24"]
    assert page(site, "users", -5)["from"] == 0


def test_a_wrong_key_finds_nothing_or_gets_advice(site: Cluster) -> None:
    assert page(site, "users", key="3")["rows"] == []
    with pytest.raises(CommandError, match="are int"):
        page(site, "users", key="ann")


def test_the_state_command_masks_a_secret_wherever_it_is(site: Cluster) -> None:
    fields = json.loads(site.command("raft.state", "site"))["fields"]
    assert fields["tokens"]["items"] == [["ann", "**********"]]
    assert fields["users"]["items"][0][1]["cards"] == [{"pin": "**********"}]
    assert "sesame" not in str(fields["timers"])


class Door(Machine):
    timers: Timers

    @write
    def knock(self) -> None:
        self.timers.after(1).open(SecretStr("sesame"))

    @write
    def open(self, word: SecretStr) -> None:
        raise CommandError(f"{word.get_secret_value()} is wrong")


def test_the_state_command_masks_the_error_of_a_timer_with_a_secret() -> None:
    with Cluster(Door, nodes=1) as cluster:
        cluster[Door].knock()
        cluster.pass_time(1.5)
        ((_, timer),) = json.loads(cluster.command("raft.state", "door"))["fields"]["timers"][
            "items"
        ]
    assert timer["error"] == "**********"


def test_a_read_still_gives_its_secret_to_a_redis_client(site: Cluster) -> None:
    assert site.command("site.token", "ann") == "sesame"


def test_the_name_of_a_field_tells_whether_it_is_secret() -> None:
    for name in ("api_key", "apiKey", "X-API-Key", "refresh_token", "secretkey", "secretArn"):
        assert without_secret_values(f"User({name}='x')") == f"User({name}= (redacted)"
    for name in ("secretary", "secretaries", "key", "sort_key", "token"):
        assert not SECRET_NAME.search(name)
