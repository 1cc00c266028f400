"""Drives a headless Chromium through its DevTools protocol, over a pair of pipes."""

import base64
import hashlib
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.e2e.cluster import eventually

FLAGS: Final = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
    "--disable-background-networking", "--disable-component-update", "--remote-debugging-pipe",
)  # fmt: skip
AWAITED: Final = 1  # the id of a request whose answer is needed
IGNORED: Final = 2


def trusting(certificate: str) -> str:
    """The flag with which Chromium accepts this one certificate."""
    key = x509.load_pem_x509_certificate(Path(certificate).read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return f"--ignore-certificate-errors-spki-list={base64.b64encode(digest.digest()).decode()}"


class Browser:
    """One tab. `errors` collects uncaught exceptions and violations of the security policy.

    A prompt for a password gets the first of `logins`, or is cancelled if there is none.
    """

    def __init__(self, profile: Path, *more_flags: str) -> None:
        program = shutil.which("chromium")
        assert program is not None, "chromium is not installed"
        flags = [*FLAGS, *more_flags, f"--user-data-dir={profile}"]
        flags += ["--no-sandbox"] if os.geteuid() == 0 else []  # it does not start as root without
        self._process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 >/dev/null 2>&1 </dev/null', "sh", program, *flags],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True,
        )  # fmt: skip
        self._unread = b""
        self._session: dict[str, str] = {}
        self.errors: list[Any] = []
        self.logins: list[tuple[str, str]] = []
        self.prompts = 0

    def __enter__(self) -> Browser:
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def open(self, url: str) -> None:
        tab = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", flatten=True, **tab)
        self.call("Runtime.enable")
        self.call("Log.enable")
        self.call("Fetch.enable", handleAuthRequests=True, patterns=[{"urlPattern": "*/login?*"}])
        self.call("Page.navigate", url=url)

    def call(self, method: str, **params: Any) -> Any:
        self._send(AWAITED, method, **params)
        while (message := self._receive()).get("id") != AWAITED:
            if "method" in message:
                self._handle(message["method"], message["params"])
        # A call that meets a navigation loses its page, and `eventually` then asks the new one.
        if "navigated" in message.get("error", {}).get("message", ""):
            raise ConnectionResetError(message["error"]["message"])
        assert "result" in message, f"{method}: {message}"
        return message["result"]

    def _handle(self, event: str, params: Any) -> None:
        is_violation = params.get("entry", {}).get("source") == "security"
        if is_violation or event == "Runtime.exceptionThrown":
            self.errors.append(params)
        elif event == "Fetch.requestPaused":
            self._send(IGNORED, "Fetch.continueRequest", requestId=params["requestId"])
        elif event == "Fetch.authRequired":
            self.prompts += 1
            answer = {"response": "CancelAuth"}
            if self.logins:
                name, password = self.logins.pop(0)
                answer = {"response": "ProvideCredentials", "username": name, "password": password}
            reply = {"requestId": params["requestId"], "authChallengeResponse": answer}
            self._send(IGNORED, "Fetch.continueWithAuth", **reply)

    def _send(self, id: int, method: str, **params: Any) -> None:
        assert self._process.stdin is not None
        request = {"id": id, "method": method, "params": params, **self._session}
        self._process.stdin.write(json.dumps(request).encode() + b"\0")

    def _receive(self) -> Any:
        assert self._process.stdout is not None
        while b"\0" not in self._unread:
            data = self._process.stdout.read(1 << 20)
            assert data, "chromium has ended"
            self._unread += data
        message, _, self._unread = self._unread.partition(b"\0")
        return json.loads(message)

    def evaluate(self, code: str) -> Any:
        return self.call("Runtime.evaluate", expression=code)["result"].get("value")

    def text(self, selector: str) -> str:
        """The visible text of an element, or "" if there is none."""
        element = f"document.querySelector({selector!r})"
        return str(self.evaluate(f"{element}?.checkVisibility() && {element}.innerText") or "")

    def texts(self, selector: str) -> list[str]:
        """The text of every element that matches."""
        elements = f"[...document.querySelectorAll({selector!r})]"
        texts = self.evaluate(f"JSON.stringify({elements}.map((one) => one.textContent))")
        return list(json.loads(texts))

    def style(self, selector: str, name: str) -> str:
        return str(self.evaluate(f"getComputedStyle(document.querySelector({selector!r})).{name}"))

    def click(self, selector: str) -> None:
        assert self.evaluate(f"(document.querySelector({selector!r}).click(), true)") is True

    def shows(self, selector: str, text: str) -> None:
        """Wait until the visible text of an element contains `text`."""
        eventually(lambda: text in self.text(selector), what=lambda: f"{text}\n{self.text('body')}")

    def log_in(self, selector: str, name: str, password: str) -> None:
        """Click a button that prompts for a password, and answer."""
        self.logins.append((name, password))
        self.shows(selector, " ")
        self.click(selector)

    def resize(self, width: int, height: int = 600, scale: float = 1) -> None:
        metrics = {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **metrics)

    def screenshot(self, path: Path, width: int = 1080) -> None:
        """Save the whole page as a PNG file."""
        self.resize(width)
        self.resize(width, self.evaluate("document.documentElement.scrollHeight"))
        self.capture(path)

    def capture(self, path: Path) -> None:
        """Save what the window shows as a PNG file."""
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
