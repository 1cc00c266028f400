"""A browser on another host reaches the status page through TLS, and logs in."""

from pathlib import Path

import pytest

from tests import ROOT
from tests.e2e.browser import Browser, trusting
from tests.e2e.cluster import Node, eventually
from tests.e2e.other_hosts.network import network
from tests.e2e.pages import APPLICATION
from tests.support.certificates import Authority

pytestmark = pytest.mark.long


def test_each_user_sees_what_its_rules_allow(tmp_path: Path, node: Node) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.sign("node", hosts=["10.0.0.1"])
    tls = f"--tls-port 5010 --tls-cert-file {cert} --tls-key-file {key} --tls-auth-clients no"
    with network(1) as (host,), Browser(tmp_path / "profile", trusting(cert)) as browser:
        host.take(node).start(
            *f"{tls} --tls-ca-cert-file {authority.file}".split(),
            *("--http", "10.0.0.1:8010", "--requirepass", "sesame"),
        )
        with node.client(password="sesame", ssl=True, ssl_ca_certs=authority.file) as client:
            eventually(lambda: client.mset({"shop:open": "yes", "staff:ann": "away"}))
            client.execute_command("ACL", "SETUSER", "shop", *APPLICATION.split())

            browser.logins.append(("shop", "wrong"))  # and the second prompt is cancelled
            browser.open("http://10.0.0.1:8010/")
            browser.shows("#refused", "Log in first")
            eventually(lambda: browser.evaluate("location.protocol") and browser.prompts == 2)
            assert browser.evaluate("location.protocol") == "https:" and not browser.text("main")

            browser.log_in("#refused button", "shop", "word")
            browser.shows("#visitor", "Logged in as shop")
            browser.shows("#keys", "shop:open")
            browser.shows("#refused", "for users who may call INFO")
            assert "staff" not in browser.text("body") and not browser.texts("#members tr")
            (ROOT / "build/screenshots").mkdir(parents=True, exist_ok=True)
            browser.screenshot(ROOT / "build/screenshots/other-host.png")

            browser.log_in("#visitor button", "default", "sesame")
            browser.shows("#health", "Healthy")
            browser.shows("#keys", "staff:ann")
            browser.call("Page.reload")
            browser.shows("#visitor", "Logged in as default")

            client.execute_command("ACL", "SETUSER", "default", "off")
            eventually(lambda: browser.text("#refused"))
            assert not browser.text("main") and not browser.text("#visitor")
        assert browser.errors == []
