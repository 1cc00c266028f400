"""A node's HTTP server, which runs in its own thread with its own event loop.

It asks the serving loop for figures at most ten times a second, which costs that loop a fraction of
a millisecond. While the loop is busy, the last figures are shown with their age. Requests are
limited in size, number and time, and only GET is served. `access` says who may see what.
"""

import asyncio
import json
import os
import socket
import threading
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from functools import partial
from importlib import resources
from typing import Any, Final, Protocol

from aiohttp import hdrs, web
from aiohttp.web_protocol import RequestHandler

from pyraft_fast._base.limits import (
    HTTP_CONNECTION_SECONDS_MAX,
    HTTP_CONNECTIONS_MAX,
    HTTP_HEADER_BYTES_MAX,
    HTTP_REQUESTS_MAX,
)
from pyraft_fast._config.address import is_loopback
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.loop import soon, value_of
from pyraft_fast._output.public_figures import public_figures
from pyraft_fast._server.web.access import Access, KnownUsers
from pyraft_fast._server.web.history import SAMPLE_SECONDS, SampleHistory
from pyraft_fast._server.web.https import Https
from pyraft_fast._server.web.key_search import PAGE_KEYS, find_keys
from pyraft_fast._server.web.metrics import expose
from pyraft_fast._server.web.processes import usage_of
from pyraft_fast._server.web.view import errors_of, outline_of, status_of
from pyraft_fast.errors import CommandError, printable
from pyraft_fast.future import Future

ANSWER_SECONDS: Final = 1.0  # how long to wait for the serving loop
FRESH_SECONDS: Final = 0.1  # requests share figures up to this age
END_SECONDS: Final = 1.0  # for requests in progress when the node stops
BUSY: Final = "the node is busy: a handler has run for more than a second"
HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "connect-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "Referrer-Policy": "no-referrer",
    "Server": "pyraft-fast",
    "X-Content-Type-Options": "nosniff",
}
PAGE: Final = {
    "/": ("status.html", "text/html"),
    "/status.css": ("status.css", "text/css"),
    "/status.js": ("status.js", "text/javascript"),
    "/state.js": ("state.js", "text/javascript"),
    "/common.js": ("common.js", "text/javascript"),
    "/login.js": ("login.js", "text/javascript"),
    "/cluster.js": ("cluster.js", "text/javascript"),
    "/commands.js": ("commands.js", "text/javascript"),
    "/keys.js": ("keys.js", "text/javascript"),
    "/icon.svg": ("icon.svg", "image/svg+xml"),
}
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class WebHost(KnownUsers, Protocol):
    """The server's interface to its node."""

    @property
    def liveness_problem(self) -> str:
        """Why the serving loop will not go on, or ""."""

    @property
    def reloading(self) -> str:
        """The reason to expect that a new release replaces this process, or ""."""

    def observe(self) -> Future:
        """Return a future of the figures of `_server.process.usage`."""

    def preview(self, machine: str, part: str, offset: int, key: str | None) -> Future:
        """Return a future of a page of `machines._preview`."""

    def search_keys(self, login: str, database: int, pattern: str) -> Callable[[int, int], Future]:
        """Return a function that runs one step of `_server.clients.browsing.keys`."""

    def slow_commands(self, login: str) -> Future:
        """Return a future of the slowest recent commands, as this user may see them."""


class Web:
    """Serves one node on `listener` from `start` to `stop`."""

    def __init__(self, node: WebHost, settings: Settings, listener: socket.socket) -> None:
        self._node = node
        self._listener = listener
        self.is_private = is_loopback(str(listener.getsockname()[0]))  # to this host
        self._https = Https(settings) if settings.tls_port else None
        self._loop = asyncio.new_event_loop()
        self._access = Access(node, settings, self.is_private)
        self._thread = threading.Thread(target=self._run, name="pyraft-http", daemon=True)
        self._connections: OrderedDict[RequestHandler, None] = OrderedDict()
        self._history = SampleHistory()
        self._info: dict[str, Any] = {}
        self._private_info: dict[str, Any] = {}  # with the texts of errors
        self._taken = float("-inf")  # when the figures arrived
        self._asking: asyncio.Task[None] | None = None
        self._next = 0.0  # when another request may be answered
        self._pages = {
            path: ((resources.files(__package__) / "page" / name).read_bytes(), kind)
            for path, (name, kind) in PAGE.items()
        }

    def start(self) -> None:
        """Start serving."""
        self._thread.start()

    def stop(self) -> None:
        """Close the port and all connections, including those of open pages."""
        soon(self._loop, self._loop.stop)
        self._thread.join(2 * END_SECONDS)

    def forked(self) -> None:
        """Close the port in a forked child; see `forks.ForkCleanup`."""
        self._listener.close()

    def _run(self) -> None:
        loop = self._loop
        asyncio.set_event_loop(loop)
        sampling = loop.create_task(self._sample())
        runner = web.AppRunner(
            self._application(),
            access_log=None,
            shutdown_timeout=END_SECONDS,
            lingering_time=0,
            keepalive_timeout=HTTP_CONNECTION_SECONDS_MAX,
            max_line_size=HTTP_HEADER_BYTES_MAX,
            max_field_size=HTTP_HEADER_BYTES_MAX,
        )
        try:
            loop.run_until_complete(runner.setup())
            plain = partial(self._connect, runner.server)
            connect = plain if self._https is None else self._https.around(plain, loop)
            server = loop.run_until_complete(loop.create_server(connect, sock=self._listener))
            loop.run_forever()
            server.close()
            for connection in list(self._connections):
                connection.force_close()
            sampling.cancel()
            loop.run_until_complete(runner.cleanup())
            loop.run_until_complete(asyncio.gather(sampling, return_exceptions=True))
        finally:
            loop.close()
            self._listener.close()

    def _connect(self, make: Any) -> RequestHandler:
        """Create a connection with a limited lifetime. At the limit, the oldest is closed."""
        connection: RequestHandler = make()
        while len(self._connections) >= HTTP_CONNECTIONS_MAX:
            self._connections.popitem(last=False)[0].force_close()
        self._connections[connection] = None
        self._loop.call_later(HTTP_CONNECTION_SECONDS_MAX, self._disconnect, connection)
        return connection

    def _disconnect(self, connection: RequestHandler) -> None:
        if self._connections.pop(connection, 0) is None:
            connection.force_close()

    # Requests

    def _application(self) -> web.Application:
        application = web.Application(middlewares=[self._middleware], client_max_size=1024)
        routes: dict[str, Handler] = {
            "/livez": self._livez,
            "/readyz": self._readyz,
            "/serving": self._serving,
            "/leader": self._leader,
            "/metrics": self._metrics,
            "/login": self._login,
            "/status.json": self._status,
            "/state.json": self._state,
            "/keys.json": self._keys,
            "/errors.json": self._errors,
            "/slow.json": self._slow,
        }
        for path, handler in {**dict.fromkeys(PAGE, self._page), **routes}.items():
            application.router.add_get(path, handler)
        return application

    @web.middleware
    async def _middleware(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Limit the rate of requests, check access, and add the security headers."""
        now = self._loop.time()
        self._next = max(self._next, now) + 1 / HTTP_REQUESTS_MAX
        if self._next > now + 10 / HTTP_REQUESTS_MAX:
            await asyncio.sleep(self._next - now)
        try:
            self._access.check(request, is_file=request.path in PAGE)
            response = await handler(request)
        except web.HTTPException as error:
            response = web.Response(status=error.status, text=f"{error.reason}\n")
            for name in (hdrs.WWW_AUTHENTICATE, hdrs.ALLOW, hdrs.LOCATION):
                if name in error.headers:
                    response.headers[name] = error.headers[name]
        response.headers.update(HEADERS)
        return response

    async def _page(self, request: web.Request) -> web.Response:
        body, kind = self._pages[request.path]
        return web.Response(body=body, content_type=kind, charset="utf-8")

    async def _livez(self, request: web.Request) -> web.Response:
        return _probe(self._node.liveness_problem)

    async def _readyz(self, request: web.Request) -> web.Response:
        return _probe(await self._why_not(_why_not_ready) or self._node.reloading)

    async def _serving(self, request: web.Request) -> web.Response:
        return _probe(await self._why_not(_why_not_serving))

    async def _leader(self, request: web.Request) -> web.Response:
        return _probe(await self._why_not(_why_not_leader))

    async def _why_not(self, why_not: Callable[[dict[str, Any]], str]) -> str:
        """Return why a probe fails, or an empty string if it passes."""
        info = await self._known()
        if not info:
            return "the node is starting"
        return BUSY if info["age"] > ANSWER_SECONDS else why_not(info)

    async def _metrics(self, request: web.Request) -> web.Response:
        self._access.check_figures(request)
        info = await self._needed()
        if info["age"] > ANSWER_SECONDS:
            info["unready"] = BUSY
        body, content_type = expose(info, request.headers.get(hdrs.ACCEPT, ""))
        return web.Response(body=body, headers={hdrs.CONTENT_TYPE: content_type})

    async def _login(self, request: web.Request) -> web.Response:
        self._access.check_login(request, request.query.get("former", ""))
        return web.Response(text="ok\n")

    async def _status(self, request: web.Request) -> web.Response:
        info = await self._needed()
        access = self._access
        if access.sees_figures(request):
            status = status_of(info, self._history)
        else:
            status = outline_of(info, lambda name: access.may_call(request, ["RAFT.STATE", name]))
        text = json.dumps({**status, "visitor": access.visitor(request)}, separators=(",", ":"))
        return web.Response(text=text, content_type="application/json")

    async def _state(self, request: web.Request) -> web.Response:
        query = request.query
        machine = query.get("machine", "")
        self._access.check_reader(request, ["RAFT.STATE", machine])
        offset = _number_in(request, "from", 0)
        page = self._node.preview(machine, query.get("part", ""), offset, query.get("key"))
        return _answer(await value_of(page))

    async def _keys(self, request: web.Request) -> web.Response:
        login = self._access.check_reader(request, ["SCAN", "0"])
        database = _number_in(request, "database", 0)
        if database:
            self._access.check_reader(request, ["SELECT", str(database)])
        count = min(max(_number_in(request, "count", PAGE_KEYS), 1), PAGE_KEYS)
        step = self._node.search_keys(login, database, request.query.get("match") or "*")
        return _answer(await find_keys(step, _number_in(request, "cursor", 0), count))

    async def _slow(self, request: web.Request) -> web.Response:
        login = self._access.check_reader(request, ["SLOWLOG", "GET"])
        return _answer(await value_of(self._node.slow_commands(login)))

    async def _errors(self, request: web.Request) -> web.Response:
        self._access.check_messages(request)
        await self._needed()
        return web.json_response(errors_of(self._private_info))

    # Figures

    async def _needed(self) -> dict[str, Any]:
        info = await self._known()
        if not info:
            raise web.HTTPServiceUnavailable(reason="the node is starting")
        return info

    async def _known(self) -> dict[str, Any]:
        """Return current figures, or the last known ones with their age."""
        if time.monotonic() - self._taken > FRESH_SECONDS:
            if self._asking is None or self._asking.done():
                self._asking = self._loop.create_task(self._ask())
            await asyncio.wait([self._asking], timeout=ANSWER_SECONDS)
        age = time.monotonic() - self._taken
        return {**self._info, "age": 0.0 if age <= FRESH_SECONDS else age} if self._info else {}

    async def _ask(self) -> None:
        info = await value_of(self._node.observe())
        if isinstance(info, dict):
            pids = {"serving": os.getpid(), "consensus": info["consensus_pid"]}
            info["processes"] = {name: usage_of(pid) for name, pid in pids.items()}
            self._private_info, self._info = info, public_figures(info)
            self._taken = time.monotonic()

    async def _sample(self) -> None:
        while True:
            info = await self._known()
            if info and info["age"] <= ANSWER_SECONDS:
                self._history.take(info)
            await asyncio.sleep(SAMPLE_SECONDS)


def _number_in(request: web.Request, name: str, default: int) -> int:
    try:
        return int(request.query.get(name, default))
    except ValueError:
        raise web.HTTPBadRequest(reason=f"{name} must be a number") from None


def _answer(value: object) -> web.Response:
    """Send what the node has answered. A CommandError is the request's own fault."""
    if isinstance(value, Exception):
        status = 400 if isinstance(value, CommandError) else 503
        return web.Response(status=status, text=f"{printable(str(value))}\n")
    return web.json_response(value)


def _probe(why_not: str) -> web.Response:
    return web.Response(status=503 if why_not else 200, text=f"{printable(why_not) or 'ok'}\n")


def _why_not_ready(info: dict[str, Any]) -> str:
    """A release that does not fit the data must stop its rollout at the first node."""
    return str(info["unready"] or info.get("machines_refused", ""))


def _why_not_serving(info: dict[str, Any]) -> str:
    return str(_why_not_ready(info) or info.get("machines_waiting", ""))


def _why_not_leader(info: dict[str, Any]) -> str:
    if info["role"] == "leader":
        return str(info["unready"])
    return f"this node is {info['role']}; the leader is {info['leader_nid'] or 'unknown'}"
