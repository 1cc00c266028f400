"""The script in docs/security.md makes certificates that clients of any Python accept."""

import re
import ssl
import subprocess
from pathlib import Path
from typing import Any

from pyraft_fast._config.settings import Settings
from pyraft_fast._security.files import check_files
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
