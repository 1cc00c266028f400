"""Who may see what on the port of `--http`.

Probes, which answer with a single line, and the page's own files are open to everybody. The figures
are open on a port that only this host reaches, unless `default` needs a password. Otherwise they
need a user who may call `INFO`, under the rules of the port for clients. Stored data need a
password wherever a request comes from, because a proxy's visitors look like local ones. So do error
messages and slow commands, which may quote data. No other route gets those (`public_figures`).
"""

import base64
import ipaddress
from typing import Final, NamedTuple, Protocol

from aiohttp import hdrs, web

from pyraft_fast._config.address import address_of, is_same_host
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_under_dev

PROBES: Final = ("/livez", "/readyz", "/serving", "/leader")
INFO: Final = ["INFO"]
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

    def knows_users(self, words: list[str]) -> bool:
        """Whether the node has started far enough to check a password for this command."""

    def accepts(self, name: str, password: str) -> bool:
        """Whether this is the user's password."""

    def may_see_all_data(self, name: str) -> bool:
        """Whether this user may see texts that can quote any key or value."""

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

    def check(self, request: web.Request, is_file: bool = False) -> None:
        """Check what every request needs. `is_file` marks one for a file of the page."""
        if self._is_private and not _is_own_name(request.host):  # DNS rebinding
            raise web.HTTPForbidden(reason="Use localhost or an IP address for this port")
        if request.path in PROBES or self._has_open_figures():
            return
        is_local = _is_local(request)
        if not is_local:
            self._check_tls(request)
        if not is_file:
            self._user_of(request, INFO, bool(self._settings.protected) and not is_local)

    def sees_figures(self, request: web.Request) -> bool:
        """Whether a request that has passed `check` may get the figures."""
        return self._has_open_figures() or self.may_call(request, INFO)

    def _has_open_figures(self) -> bool:
        # `dev` reads them to learn whether a program fits its data, and cannot know its password.
        return self._is_private and (self._has_no_password(ANYBODY) or is_under_dev())

    def may_call(self, request: web.Request, words: list[str]) -> bool:
        """Whether the user of a request whose password has been checked may run a command."""
        return self._users.may_call(_login_of(request).login, words)

    def check_figures(self, request: web.Request) -> None:
        if not self.sees_figures(request):
            raise self._refusal(request, "call INFO")

    def check_reader(self, request: web.Request, words: list[str]) -> str:
        """Check a request for the data that a command would show, and return its user's name."""
        self._check_tls(request)
        login = self._user_of(request, words, not self._shows_data_to_anybody(request))
        if not self._users.may_call(login, words):
            raise self._refusal(request, f"call {words[0]} for these data")
        return login

    def check_messages(self, request: web.Request) -> None:
        """Check a request for the messages of errors, which may quote any key or value."""
        if not self._users.may_see_all_data(self.check_reader(request, ["SLOWLOG", "GET"])):
            raise self._refusal(request, "read all keys")

    def check_login(self, request: web.Request, former: str) -> None:
        """Make the browser prompt, until it has the password of a user other than `former`."""
        self._check_tls(request)
        if self._user_of(request, INFO, needs_password=True) == former:
            raise _log_in(request, "Log in as another user")

    def visitor(self, request: web.Request) -> str:
        """Return the name of the user whose password a request has, or ""."""
        try:
            return self._user_of(request, INFO, needs_password=True)
        except web.HTTPException:
            return ""

    def _user_of(self, request: web.Request, words: list[str], needs_password: bool) -> str:
        """Check the login of a request for a command, and return its user's name."""
        if not self._users.knows_users(words):
            raise web.HTTPServiceUnavailable(reason="The node has not caught up yet")
        given = _login_of(request)
        if needs_password and self._has_no_password(given):
            raise _log_in(request, NEEDS_PASSWORD)
        if not self._users.accepts(*given):
            is_wrong = given != ANYBODY
            raise _log_in(request, "Wrong user name or password" if is_wrong else "Log in first")
        return given.login

    def _refusal(self, request: web.Request, action: str) -> web.HTTPException:
        """A user who has logged in must not be prompted again, as if the password were wrong."""
        given = _login_of(request)
        if self._has_no_password(given):
            return _log_in(request, f"Log in as a user who may {action}")
        return web.HTTPForbidden(reason=f"The user {given.login} may not {action}")

    def _check_tls(self, request: web.Request) -> None:
        if self._avoids_tls(request) and not self._settings.insecure:
            if request.path == "/":
                raise web.HTTPTemporaryRedirect(request.url.with_scheme("https"))
            raise web.HTTPForbidden(reason="This node has TLS, so use https for this port too")

    def _avoids_tls(self, request: web.Request) -> bool:
        return bool(self._settings.tls_port) and request.get_extra_info("ssl_object") is None

    def _has_no_password(self, given: Credentials) -> bool:
        return self._users.accepts(given.login, "")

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
    if not colon or scheme.lower() != "basic":
        return ANYBODY
    return Credentials(name or ANYBODY.login, password)  # as with `AUTH password`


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
