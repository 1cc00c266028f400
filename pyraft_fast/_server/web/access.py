"""Who may see what on the port of `--http`.

Probes are open to everybody, and answer with a single line. The figures are open on a port that
only this host reaches. Elsewhere they need a user who may call `INFO`, under the rules of the port
for clients. Stored data need a password wherever a request comes from, because a proxy's visitors
look like local ones. So do error messages and slow commands, which may quote data. No other route
gets those (`public_figures`).
"""

import base64
import ipaddress
from typing import Final, NamedTuple, Protocol

from aiohttp import hdrs, web

from pyraft_fast._config.address import address_of, is_same_host
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_under_dev

PROBES: Final = ("/livez", "/readyz", "/serving", "/leader")
PROXIED: Final = (hdrs.FORWARDED, hdrs.X_FORWARDED_FOR, "X-Real-IP")
NEEDS_PASSWORD: Final = (
    "Log in as a user who has a password. If there is none, start the node with "
    "--requirepass-file, or with --insecure"
)


class Credentials(NamedTuple):
    """The identity that a request claims."""

    login: str
    password: str


ANYBODY: Final = Credentials("default", "")


class KnownUsers(Protocol):
    """What the node knows of its users."""

    @property
    def knows_users(self) -> bool:
        """Whether the node has started far enough to check a password."""

    def may_view(self, name: str, password: str) -> bool:
        """Whether this user may see the figures."""

    def may_call(self, name: str, words: list[str]) -> bool:
        """Whether this user may run a built-in command."""


class Access:
    """Raises HTTPException for a request that must not be answered.

    `is_private` means that only this host can reach the port.
    """

    def __init__(self, users: KnownUsers, settings: Settings, is_private: bool) -> None:
        self._users = users
        self._settings = settings
        self._is_private = is_private

    def check(self, request: web.Request) -> None:
        """Check what every request needs."""
        if self._is_private and not _is_own_name(request.host):  # DNS rebinding
            raise web.HTTPForbidden(reason="Use localhost or an IP address for this port")
        if self._is_private or request.path in PROBES:
            return
        is_local = _is_local(request)
        if not is_local:
            self._check_tls(request)
        given = self._claim_of(request)
        if self._settings.protected and self._has_no_password(given) and not is_local:
            raise _log_in(request, NEEDS_PASSWORD)
        if not self._users.may_view(*given):
            raise _log_in(request, "Log in as a user who may call INFO")

    def check_reader(self, request: web.Request, words: list[str]) -> str:
        """Check a request for the data that a command would show, and return its user's name."""
        self._check_tls(request)
        given = self._claim_of(request)
        if self._has_no_password(given) and not self._shows_data_to_anybody(request):
            raise _log_in(request, NEEDS_PASSWORD)
        if self._users.may_view(*given) and self._users.may_call(given.login, words):
            return given.login
        raise _log_in(request, f"Log in as a user who may call INFO, and {words[0]} for these data")

    def _check_tls(self, request: web.Request) -> None:
        if self._avoids_tls(request) and not self._settings.insecure:
            if request.path == "/":
                raise web.HTTPTemporaryRedirect(request.url.with_scheme("https"))
            raise web.HTTPForbidden(reason="This node has TLS, so use https for this port too")

    def _claim_of(self, request: web.Request) -> Credentials:
        """The request's login, once the node can check one."""
        if not self._users.knows_users:
            raise web.HTTPServiceUnavailable(reason="the node is starting")
        return _login_of(request)

    def _avoids_tls(self, request: web.Request) -> bool:
        return bool(self._settings.tls_port) and request.get_extra_info("ssl_object") is None

    def _has_no_password(self, given: Credentials) -> bool:
        return self._users.may_view(given.login, "")

    def _shows_data_to_anybody(self, request: web.Request) -> bool:
        if self._avoids_tls(request):  # clients' certificates may be all that protects the data
            return False
        return self._settings.insecure or (is_under_dev() and _is_local(request))


def _is_local(request: web.Request) -> bool:
    ends = (address_of(request.get_extra_info(end)) for end in ("peername", "sockname"))
    return is_same_host(*ends) and not any(name in request.headers for name in PROXIED)


def _login_of(request: web.Request) -> Credentials:
    """The user name and password of HTTP Basic authentication, or else the default user's."""
    scheme, _, encoded = request.headers.get(hdrs.AUTHORIZATION, "").partition(" ")
    try:
        name, colon, password = base64.b64decode(encoded, validate=True).decode().partition(":")
    except ValueError:
        return ANYBODY
    return Credentials(name, password) if colon and scheme.lower() == "basic" else ANYBODY


def _log_in(request: web.Request, reason: str) -> web.HTTPException:
    if "quiet" in request.query:  # the page asks by itself, so the browser must not prompt
        return web.HTTPForbidden(reason=reason)
    challenge = 'Basic realm="pyraft-fast", charset="UTF-8"'
    return web.HTTPUnauthorized(reason=reason, headers={hdrs.WWW_AUTHENTICATE: challenge})


def _is_own_name(host: str) -> bool:
    """Whether a Host header is localhost or an IP address."""
    name = host.rpartition(":")[0] if host[-1:].isdigit() and ":" in host else host
    if name in ("", "localhost") or name.endswith(".localhost"):
        return True
    try:
        ipaddress.ip_address(name.strip("[]"))
    except ValueError:
        return False
    return True
