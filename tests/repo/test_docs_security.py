"""Any Python accepts the certificates of docs/security.md, and our clients those of a node."""

import re
import ssl
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import ClientContexts
from pyraft_fast._security.files import check_files
from pyraft_fast.client._addresses import read_members
from tests import ROOT

PAGE = ROOT / "docs" / "security.md"


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext, host: str) -> None:
    """Do a TLS handshake in memory. Raises if a certificate is rejected."""
    ways = ssl.MemoryBIO(), ssl.MemoryBIO()
    called = server.wrap_bio(ways[0], ways[1], server_side=True)
    calling = client.wrap_bio(ways[1], ways[0], server_hostname=host)
    for end in (calling, called) * 3:
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            continue
    assert calling.getpeercert() and called.getpeercert()  # these raise if it is incomplete


def test_the_script_makes_certificates_that_are_accepted(tmp_path: Path) -> None:
    (script,) = re.findall(r"```sh\n(# certificates\.sh.*?)```", PAGE.read_text(), re.DOTALL)
    (tmp_path / "certificates.sh").write_text(script)
    for names in (["127.0.0.1", "db1.example"], ["client"]):  # the second time with the same CA
        subprocess.run(
            ["sh", "certificates.sh", *names], cwd=tmp_path, check=True, capture_output=True
        )
    files: dict[str, Any] = {
        "tls_cert_file": tmp_path / "127.0.0.1.crt",
        "tls_key_file": tmp_path / "127.0.0.1.key",
        "tls_ca_cert_file": tmp_path / "ca.crt",
    }
    check_files(Settings("1", "127.0.0.1:5010", tls_cluster=True, tls_port=5010, **files))
    for host in ("127.0.0.1", "db1.example"):
        server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "ca.crt")
        server.verify_mode = ssl.CERT_REQUIRED
        server.load_cert_chain(tmp_path / f"{host}.crt", tmp_path / f"{host}.key")
        client = ssl.create_default_context(cafile=tmp_path / "ca.crt")
        client.verify_flags |= ssl.VERIFY_X509_STRICT  # as in a default context
        client.load_cert_chain(tmp_path / "client.crt", tmp_path / "client.key")
        shake_hands(server, client, host)


def test_our_clients_accept_the_certificates_that_served_redis(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Their authority has no keyUsage, and they name no host."""
    monkeypatch.chdir(tmp_path)
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout"
    for line in (
        f"req -x509 {new_key} ca.key -subj /CN=authority -out ca.crt",
        f"req {new_key} node.key -subj /CN=node -out node.csr",
        "x509 -req -in node.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out node.crt",
    ):
        subprocess.run(["openssl", *line.split()], check=True, capture_output=True)
    files: dict[str, Any] = {"tls_cert_file": "node.crt", "tls_key_file": "node.key"}
    settings = Settings("1", "127.0.0.1:5010", tls_port=5010, tls_ca_cert_file="ca.crt", **files)
    server = ClientContexts(settings).for_mode("yes")

    def connect(options: str) -> None:
        url = f"rediss://127.0.0.1:5010?ssl_certfile=node.crt&ssl_keyfile=node.key&{options}"
        context = read_members(url, None).context
        assert context is not None
        shake_hands(server, context, "127.0.0.1")

    connect("ssl_ca_certs=ca.crt&ssl_check_hostname=false")
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        connect("ssl_ca_certs=ca.crt")
    with pytest.raises(ssl.SSLCertVerificationError, match=r"self.signed"):
        connect("ssl_check_hostname=false")
