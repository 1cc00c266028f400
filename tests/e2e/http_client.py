"""Requests to a node's status port."""

import base64
import http.client

from tests.e2e.cluster import LOOPBACK

SECONDS = 20.0


def login(name: str, password: str) -> dict[str, str]:
    """The header that logs a user in."""
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def ask(
    port: int, path: str, host: str = "localhost", method: str = "GET", **headers: str
) -> tuple[int, str, dict[str, str]]:
    """Make one request, and return its status, body and headers."""
    line = http.client.HTTPConnection(LOOPBACK, port, timeout=SECONDS)
    try:
        line.request(method, path, headers={"Host": host, **headers})
        answer = line.getresponse()
        return answer.status, answer.read().decode(), {k.lower(): v for k, v in answer.getheaders()}
    finally:
        line.close()
