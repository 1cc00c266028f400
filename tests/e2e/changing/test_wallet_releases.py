"""A wallet lives through releases that change its models."""

import contextlib
import json
import shutil
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import pytest

from tests.e2e.cluster import WAIT_SECONDS, eventually, free_port
from tests.e2e.web_servers import ENVIRONMENT, WALLET, WebServer

FIRST = (WALLET / "ledger.py").read_text()
FIRST = FIRST.replace("Page, Timers", "Page, Stored, Timers")
GUESSED = FIRST.replace("    account: str", "    payer: str").replace("hold.account", "hold.payer")
RENAMED = GUESSED.replace(
    "    payer: str", '    payer: Annotated[str, Stored(name="account")] = Field(alias="account")'
)
REQUIRED = RENAMED.replace(
    "    name: str\n", '    name: str\n    tier: Annotated[str, Stored(missing="basic")]\n'
).replace("Account(name=name)", 'Account(name=name, tier="gold")')
REMOVED = "\n".join(line for line in REQUIRED.splitlines() if "email: str |" not in line)
REMOVED = "\n".join(line for line in REMOVED.splitlines() if "by_email" not in line)
MIGRATING = (
    FIRST
    + """
First = Ledger
class Ledger(First, version=2, earlier=[First]): ...
"""
)


class Wallet(WebServer):
    """A server with a folder of its own, so that it can have another release."""

    def __init__(self, folder: Path, nid: str) -> None:
        shutil.copytree(WALLET, folder / nid)
        super().__init__(folder / nid, "-B -m uvicorn wallet:app --port PORT", nid)
        self.http_port, self.peers = free_port(), ""
        self.lock = threading.Lock()  # a load balancer sends nothing while it is replaced

    def deploy(self, source: str) -> None:
        if self.process is not None:
            self.stop(signal.SIGTERM)
        (self.folder / "ledger.py").write_text(source)
        self.start(f"--http 127.0.0.1:{self.http_port} -e {self.peers}")

    def probe(self, path: str) -> str:
        try:
            url = f"http://127.0.0.1:{self.http_port}{path}"
            with urllib.request.urlopen(url, timeout=WAIT_SECONDS):
                return "ok"
        except urllib.error.HTTPError as error:
            with error:
                return error.read().decode()
        except OSError as error:
            return str(error)

    def wait_until_serving(self) -> None:
        eventually(lambda: self.probe("/serving") == "ok", what=self.output.read_text)
        self.wait_for("/status", 200)

    def tool(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-B", "-m", "pyraft_fast", words[0]]
        command += [f"127.0.0.1:{self.node_port}"]
        return subprocess.run(
            [*command, *words[1:]],
            cwd=self.folder,
            env=ENVIRONMENT,
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
        )

    def check(self, source: str) -> subprocess.CompletedProcess[str]:
        (self.folder / "ledger.py").write_text(source)
        return self.tool("versions", "--program", "wallet:node")


@pytest.fixture
def wallets(tmp_path: Path) -> Iterator[list[Wallet]]:
    wallets = [Wallet(tmp_path, nid) for nid in "123"]
    try:
        for wallet in wallets:
            others = [other for other in wallets if other is not wallet]
            wallet.peers = ",".join(f"{one.nid}/127.0.0.1:{one.node_port}" for one in others)
            wallet.deploy(FIRST)
        for wallet in wallets:
            wallet.wait_until_serving()
        assert wallets[0].ask("POST", "/accounts/ann/deposits", {"cents": 10**6})[0] == 200
        assert wallets[0].ask("PUT", "/accounts/ann/email/ann@example.org")[0] == 200
        yield wallets
    finally:
        for wallet in wallets:
            if wallet.process is not None and wallet.process.poll() is None:
                wallet.stop(signal.SIGKILL)


@pytest.mark.long
@pytest.mark.timeout(400)
def test_no_request_fails_through_a_rename_a_new_field_a_removal_and_a_rollback(
    wallets: list[Wallet],
) -> None:
    ended = threading.Event()

    def load(wallet: Wallet) -> int:
        for number in count():
            with wallet.lock:
                if ended.is_set():
                    return number
                hold = {"account": "ann", "cents": 5, "seconds": 1 + number % 5}
                answers = [
                    wallet.ask("POST", f"/holds/{wallet.nid}-{number}", hold),
                    wallet.ask("POST", "/accounts/ann/deposits", {"cents": 1}),
                    wallet.ask("POST", f"/accounts/{wallet.nid}-{number}/deposits", {"cents": 1}),
                    wallet.ask("GET", "/accounts?limit=5"),
                ]
            assert [status for status, _ in answers] == [200] * 4, answers
            ended.wait(0.01)
        raise AssertionError

    with ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as stack:
        stack.callback(ended.set)
        loads = [pool.submit(load, wallet) for wallet in wallets]
        for source in (RENAMED, REQUIRED, REMOVED, FIRST):
            assert (checked := wallets[0].check(source)).returncode == 0, checked.stdout
            for wallet in wallets:
                with wallet.lock:
                    wallet.deploy(source)
                    wallet.wait_until_serving()
    wanted = {"name": "ann", "email": "ann@example.org"}
    wanted["cents"] = 10**6 + sum(one.result() for one in loads)  # every hold has come back
    eventually(lambda: wallets[1].ask("GET", "/accounts/ann") == (200, wanted))


@pytest.mark.long
def test_the_check_the_probes_and_the_status_tell_releases_apart(wallets: list[Wallet]) -> None:
    first, *others = wallets
    hold = {"account": "ann", "cents": 5}
    assert first.ask("POST", "/holds/h", hold)[0] == 200
    assert first.ask("POST", "/accounts/bob/deposits", {"cents": 10**6 - 5})[0] == 200
    for source, status, text in (
        (GUESSED, 1, '`payer: Annotated[str, Stored(name="account")]`'),
        (FIRST.replace("release", "free"), 1, "has a timer for 'release', but this program has no"),
        (FIRST.replace('"cents")', '"cents", unique=True)'), 1, "the items 'ann' and 'bob'"),
        (FIRST.replace("    account: str\n", ""), 1, "holds[].account has no default"),
        (MIGRATING, 1, "wait for 'release' of version 1"),
    ):
        checked = first.check(source)
        assert (checked.returncode, text in checked.stdout) == (status, True), checked
    first.deploy(GUESSED)
    eventually(lambda: "does not fit the data" in first.probe("/readyz"))
    assert "If it was renamed" in first.tool("status").stdout
    first.deploy(MIGRATING)
    eventually(lambda: first.probe("/readyz") == "ok")
    assert "waits for its migration to version 2" in first.probe("/serving")
    for wallet in others:
        wallet.deploy(MIGRATING)
        eventually(lambda wallet=wallet: wallet.probe("/readyz") == "ok")
    eventually(lambda: "its migration failed" in first.tool("status").stdout)
    eventually(lambda: {wallet.probe("/serving") for wallet in (first, *others)} == {"ok"})
    assert json.loads(first.tool("status", "--json").stdout)["health"] == "degraded"
