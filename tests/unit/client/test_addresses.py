"""The ways to give member addresses to a client."""

import pytest

from pyraft_fast._config.address import listed_members, parse_ensemble, read_address
from pyraft_fast._tools.data.source import read_url
from pyraft_fast.client._addresses import read_member, read_members
from pyraft_fast.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "members"),
    [
        (":5010", ["127.0.0.1:5010"]),
        ("10.0.0.1:5010,10.0.0.2:5010", ["10.0.0.1:5010", "10.0.0.2:5010"]),
        ("redis://a:5010,redis://b:5020", ["a:5010", "b:5020"]),
        ("redis://a:5010,b,[::1]:5030/2", ["a:5010", "b:6379", "[::1]:5030"]),
        ("a:1, VALKEY://b:2/0, c", ["a:1", "b:2", "c:6379"]),
        ("redis://a:1,valkey://:pw@:2", ["a:1", "127.0.0.1:2"]),
    ],
)
def test_members_are_named_as_text(text: str, members: list[str]) -> None:
    assert [str(one) for one in read_members(text, None).members] == members


@pytest.mark.parametrize("scheme", ["redis", "rediss", "valkey", "valkeys", "Valkeys"])
def test_clients_tools_and_nodes_read_a_url_alike(scheme: str) -> None:
    url = f"{scheme}://ann:a, b@c/d@Db-1/3"
    for found in (read_members(url, None), read_url(url)):
        assert found[:4] == ([("Db-1", 6379)], "ann", "a, b@c/d", 3)
        assert (found.context is not None) == (scheme not in ("redis", "valkey"))
    assert read_address(url) == "Db-1:6379"
    assert listed_members(parse_ensemble(f"1/{url} {url}")) == [
        ("1", "Db-1:6379"),
        ("", "Db-1:6379"),
    ]


@pytest.mark.parametrize(
    ("url", "found"),
    [
        ("unix:///run/redis@1/a%20b.sock", ("/run/redis@1/a b.sock", None, None, None)),
        ("unix://ann:a,b/c@/run/a.sock?db=3", ("/run/a.sock", "ann", "a,b/c", 3)),
        ("unix:///run/a.sock?password=secret", ("/run/a.sock", None, "secret", None)),
    ],
)
def test_a_unix_socket_is_named_as_in_redis_py(url: str, found: tuple[object, ...]) -> None:
    named = read_members(f"{url},b:1", None)
    member, other = named.members
    assert (member.host, named.user, named.password, named.database) == found
    assert (read_member(str(member)), other) == (member, ("b", 1))


@pytest.mark.parametrize(
    "url",
    [
        "unix://run/a.sock",
        "unix://",
        "unix:///a?db=x",
        "unix:///a?b=1",
        "/run/a.sock",
        "unix:/run/a.sock",
    ],
)
def test_a_malformed_url_of_a_socket_is_refused(url: str) -> None:
    with pytest.raises(ConfigError, match="ABSOLUTE/PATH"):
        read_members(url, None)


def test_an_unknown_scheme_is_refused_with_the_known_ones() -> None:
    for read in (read_url, parse_ensemble):
        with pytest.raises(ConfigError, match="must begin with redis:// or rediss:// or valkey://"):
            read("redis://a:1,ftp://ann@b:2")


def test_the_login_and_database_of_a_url_apply_to_all_its_members() -> None:
    found = read_members("redis://ann:a%2Cb@a:5010,b:5010/3", None)
    assert (found.user, found.password, found.database) == ("ann", "a,b", 3)


@pytest.mark.parametrize("password", ["a,b", "a@b,c:1", "a/b?c=d#e", "[a", "a://b", "ü ,\udcff"])
@pytest.mark.parametrize(
    "form",
    [
        "redis://ann:{0}@a:1,b:2/3",
        "redis://ann:{0}@a:1,redis://ann:{0}@b:2",
        "a:1,redis://ann:{0}@b:2",
    ],
)
def test_a_password_may_contain_punctuation(form: str, password: str) -> None:
    found = read_members(form.format(password), None)
    assert (found.user, found.password) == ("ann", password)
    assert [str(one) for one in found.members] == ["a:1", "b:2"]


@pytest.mark.parametrize(
    "text",
    [
        "redis://ann:open,sesame@a:5010,b:x", "redis://ann:open,sesame", "open,sesame@a:1",
        "redis:/:open,sesame@a:1", "http://:open,sesame@a:1", "redis://a:1?password=open,sesame",
        "redis://:open,sesame@[a:1", "redis://:open@a:sesame", "redis://:open/sesame@a:1/x",
        "redis://ann:open,sesame://x@a:1", "redis://:open,sesame@a:1,",
    ],
)  # fmt: skip
def test_errors_quote_no_part_of_a_password(text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        read_members(text, None)
    assert "open" not in str(caught.value) and "sesame" not in str(caught.value)


def test_tls_options_without_tls_are_refused() -> None:
    with pytest.raises(ConfigError, match="write rediss://") as caught:
        read_members("redis://:sesame@a:5010?ssl_ca_certs=ca.crt", None)
    assert "sesame" not in str(caught.value)
    with pytest.raises(ConfigError, match="write rediss://"):  # this @ ends no password
        read_members("redis://a:1?ssl_ca_certs=/me@home/ca.crt,valkey://:pw@:2", None)
