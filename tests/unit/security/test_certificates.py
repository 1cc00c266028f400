"""Bad certificate files are explained, and never replace good ones in a running node."""

import base64
import ssl
import subprocess
import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import ClientContexts, Contexts, NodeContexts
from pyraft_fast._security.files import check_change, check_files
from pyraft_fast.errors import ConfigError
from tests.support.certificates import SERVER_ONLY, Authority

DAMAGE: dict[str, Callable[[bytes], bytes]] = {
    "is empty": lambda pem: b"\n",
    "is indented": lambda pem: textwrap.indent(pem.decode(), "    ").encode(),
    "is incomplete": lambda pem: pem[:100],
    "is not a PEM file.*UTF-16": lambda pem: pem.decode().encode("utf-16"),
    "is not a PEM file.*base64": base64.b64encode,
    "is not a PEM file.*DER": lambda pem: base64.b64decode(pem.split(b"-----")[2]),
    "is not a PEM file": lambda pem: b"<html>404</html>",
    "has lost line breaks": lambda pem: pem.replace(b"\n", b"\\n"),
    "has a damaged": lambda pem: pem[:50] + pem[115:],
}


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    made = Authority(tmp_path)
    made.sign("node")
    return made


def settings(authority: Authority, **others: Any) -> Settings:
    given: dict[str, Any] = {
        "tls_cert_file": authority.folder / "node.crt", "tls_ca_cert_file": authority.file,
        "tls_key_file": authority.folder / "node.key", "tls_cluster": True, "tls_port": 5010,
    }  # fmt: skip
    return Settings("1", "127.0.0.1:5010", **given | others)


@pytest.mark.parametrize("said", DAMAGE)
@pytest.mark.parametrize("name", ["node.crt", "node.key", "ca.crt"])
def test_the_message_names_the_file_and_the_cause(
    authority: Authority, name: str, said: str
) -> None:
    file = authority.folder / name
    file.write_bytes(DAMAGE[said](file.read_bytes()))
    with pytest.raises(ConfigError, match=f"{name} {said}"):
        check_files(settings(authority))


def test_swapped_certificate_and_key_files_are_named(authority: Authority) -> None:
    cert, key = authority.sign("other")
    for given, said in [
        ({"tls_cert_file": key, "tls_key_file": cert}, "swap --tls-cert-file"),
        ({"tls_key_file": key}, "other.key is not the key of"),
        ({"tls_key_file": cert}, "other.crt holds no private key, only: certificate"),
        ({"tls_ca_cert_file": key}, "other.key holds no certificate"),
    ]:
        with pytest.raises(ConfigError, match=said):
            check_files(settings(authority, **given))


def test_one_file_from_windows_may_hold_both(authority: Authority) -> None:
    cert, key = map(Path, authority.sign("node"))
    cert.write_text(cert.read_text() + key.read_text(), "utf-8-sig", newline="\r\n")
    assert check_files(settings(authority, tls_key_file=cert)) == []


def test_an_encrypted_key_needs_its_password(authority: Authority) -> None:
    command = "openssl pkey -in node.key -aes128 -passout pass:sesame -out locked.key"
    subprocess.run(command.split(), cwd=authority.folder, check=True)
    key = authority.folder / "locked.key"
    assert check_files(settings(authority, tls_key_file=key, tls_key_file_pass="sesame\n")) == []
    for password, said in [(None, "is protected by a password"), ("barley", "is wrong")]:
        with pytest.raises(ConfigError, match=f"locked.key {said}"):
            check_files(settings(authority, tls_key_file=key, tls_key_file_pass=password))


@pytest.mark.parametrize("kind", [ClientContexts, NodeContexts])
@pytest.mark.parametrize(
    ("how", "said"),
    [
        ({"days": (-9, -1)}, "expired on"),
        ({"days": (1, 9)}, "is not valid until"),
        ({"purposes": ["CLIENT_AUTH"]}, "lacks serverAuth"),
        ({}, "is not trusted by"),
    ],
)
def test_a_worse_certificate_is_refused_later_and_at_the_start(
    authority: Authority, kind: type[Contexts], how: dict[str, Any], said: str
) -> None:
    good = kind(settings(authority))
    (authority if how else Authority(authority.folder, "other")).sign("node", **how)
    bad = kind(settings(authority))
    with pytest.raises(ConfigError, match=said):
        good.check_successor(bad)
    bad.check_successor(good)
    with pytest.raises(ConfigError, match=said):
        check_files(settings(authority))


def test_a_renewal_for_servers_only_needs_a_secret(authority: Authority) -> None:
    plain, secret = settings(authority), settings(authority, cluster_secret="x" * 16)
    old_plain, old_secret = NodeContexts(plain), NodeContexts(secret)
    authority.sign("node", purposes=SERVER_ONLY)
    old_secret.check_successor(NodeContexts(secret))
    with pytest.raises(ConfigError, match="for servers only"):
        old_plain.check_successor(NodeContexts(plain))


def test_config_set_refuses_an_expired_certificate(authority: Authority) -> None:
    authority.sign("node", days=(-9, -1))
    with pytest.raises(ConfigError, match="expired on"):
        check_change(settings(authority))


def test_an_authority_is_replaced_in_steps(authority: Authority) -> None:
    other, given = Authority(authority.folder, "other"), settings(authority)
    first = NodeContexts(given)
    authority.file.write_text(authority.file.read_text() + other.file.read_text())
    first.check_successor(both := NodeContexts(given))
    other.sign("node")
    both.check_successor(signed := NodeContexts(given))
    authority.file.write_text(other.file.read_text())
    signed.check_successor(last := NodeContexts(given))
    with pytest.raises(ConfigError, match="list both authorities"):
        first.check_successor(last)


def test_clients_may_have_an_authority_of_their_own(authority: Authority) -> None:
    theirs = Authority(authority.folder, "clients")
    given = settings(authority, tls_cluster=False, tls_ca_cert_file=theirs.file)
    assert check_files(given) == []
    old = ClientContexts(given)
    authority.sign("node")
    old.check_successor(ClientContexts(given))


def test_a_certificate_ends_no_later_than_its_authority(authority: Authority) -> None:
    authority.sign("node", days=(-1, 5))
    assert Contexts(settings(authority)).expires == pytest.approx(time.time() + 5 * 86400, abs=600)
    authority.sign("node", days=(-1, 1_000_000))
    (issuer,) = authority.context().get_ca_certs()
    end = ssl.cert_time_to_seconds(str(issuer["notAfter"]))
    assert Contexts(settings(authority)).expires == end
