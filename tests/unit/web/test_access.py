"""Who sees stored data and figures on the port of `--http`."""

from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import SOURCES_VARIABLE
from pyraft_fast._server.web.access import Access
from tests.e2e.http_client import login

TLS = {"tls_port": 5010, "tls_cert_file": "a", "tls_key_file": "b", "tls_ca_cert_file": "c"}
LOGIN = {"Authorization": "Basic ZGVmYXVsdDp3b3Jk"}  # default:word
PROXY = {"X-Forwarded-For": "192.0.2.7"}


def statuses(peer: str, headers: dict[str, str], is_tls: bool = False, **given: Any) -> list[int]:
    """What a visitor gets for a probe, the figures and the keys of a page at 192.0.2.1."""
    settings = Settings("1", "192.0.2.1:5010", **given)
    users = Mock(accepts=lambda name, password: settings.password in (None, password))
    access = Access(users, settings, is_private=False)
    extra = {
        "peername": (peer, 4000),
        "sockname": ("192.0.2.1", 8010),
        "ssl_object": is_tls or None,
    }
    found = []
    for path in ("/readyz", "/metrics", "/keys.json"):
        request = make_mocked_request(
            "GET", path, headers, transport=Mock(get_extra_info=extra.get)
        )
        try:
            access.check(request)
            if path == "/keys.json":
                access.check_reader(request, ["SCAN", "0"])
        except web.HTTPException as error:
            found.append(error.status)
        else:
            found.append(200)
    return found


@pytest.mark.parametrize(
    ("peer", "headers", "given", "expected"),
    [
        ("192.0.2.1", {}, {}, [200, 200, 401]),
        ("192.0.2.1", PROXY, {}, [200, 401, 401]),
        ("192.0.2.2", LOGIN, {}, [200, 401, 401]),
        ("192.0.2.2", {}, {"protected": False}, [200, 200, 401]),
        ("192.0.2.2", {}, {"insecure": True}, [200, 200, 200]),
        ("192.0.2.2", {}, {"insecure": True, "password": "word"}, [200, 401, 401]),
        ("192.0.2.2", {}, {"insecure": True, **TLS}, [200, 200, 401]),
        ("192.0.2.2", LOGIN, {"password": "word"}, [200, 200, 200]),
        ("192.0.2.2", LOGIN, {"password": "word", **TLS}, [200, 403, 403]),
        ("192.0.2.1", LOGIN, {"password": "word", **TLS}, [200, 200, 403]),
        ("192.0.2.2", LOGIN, {"password": "word", "is_tls": True, **TLS}, [200, 200, 200]),
    ],
)
def test_data_need_a_password(peer: str, headers: Any, given: Any, expected: list[int]) -> None:
    assert statuses(peer, headers, **given) == expected


@pytest.mark.parametrize(("password", "status"), [("word", 403), ("other", 401), ("", 401)])
def test_only_a_missing_or_wrong_password_causes_a_prompt(password: str, status: int) -> None:
    users = Mock(accepts=lambda name, given: password in ("", given), may_call=lambda *_: False)
    access = Access(users, Settings("1", "127.0.0.1:5010", insecure=True), is_private=True)
    with pytest.raises(web.HTTPException) as refusal:
        access.check_reader(make_mocked_request("GET", "/keys.json", LOGIN), ["SCAN", "0"])
    assert refusal.value.status == status


@pytest.mark.parametrize(("password", "visitor"), [("word", "default"), ("wrong", ""), ("", "")])
def test_a_login_without_a_name_is_the_default_users(password: str, visitor: str) -> None:
    users = Mock(accepts=lambda *given: given == ("default", "word"))
    access = Access(users, Settings("1", "127.0.0.1:5010"), is_private=True)
    assert access.visitor(make_mocked_request("GET", "/login", login("", password))) == visitor


@pytest.mark.parametrize("path", ["/metrics", "/status.json"])
def test_a_password_closes_the_figures_on_a_private_port(path: str) -> None:
    users = Mock(accepts=lambda *given: given == ("default", "word"))
    access = Access(users, Settings("1", "127.0.0.1:5010", password="word"), is_private=True)
    transport = Mock(get_extra_info=lambda name, *_: name != "ssl_object" and ("127.0.0.1", 80))
    get = partial(make_mocked_request, "GET", transport=transport)
    host = {"Host": "localhost"}
    access.check(get("/readyz", host))
    access.check(get(path, host | LOGIN))
    with pytest.raises(web.HTTPUnauthorized):
        access.check(get(path, host))


def test_dev_shows_data_to_its_own_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SOURCES_VARIABLE, "sources")
    assert statuses("192.0.2.1", {})[-1] == 200
    assert statuses("192.0.2.1", PROXY)[-1] == statuses("192.0.2.2", {})[-1] == 401
