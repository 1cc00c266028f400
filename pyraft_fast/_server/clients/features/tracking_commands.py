"""The subcommands of CLIENT that control client-side caching, with the messages of Redis 7.

This module parses and checks their options. `tracking` records reads and sends invalidations.

With BCAST, a client hears of all keys with its prefixes, and otherwise of those that it has read.
OPTIN tracks only the command after CLIENT CACHING YES, and OPTOUT all but the one after CLIENT
CACHING NO. NOLOOP leaves out the client's own changes. `find` returns None while tracking is off.
"""

from typing import TYPE_CHECKING

from pyraft_fast._base.limits import TRACKED_PREFIXES_MAX
from pyraft_fast._server.clients.features.tracking import (
    BCAST,
    OPTIN,
    OPTIONS,
    OPTOUT,
    TrackedClient,
    find,
    tracking_of,
)
from pyraft_fast._store.types import RedisSet
from pyraft_fast._store.words import integer
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status

if TYPE_CHECKING:
    from pyraft_fast._server.clients.connections.connection import Connection

Words = list[str]


def client_tracking(connection: Connection, words: Words) -> Status:
    """CLIENT TRACKING ON|OFF [option ...]; CLIENT HELP lists the options."""
    modes, redirect, prefixes = _read_options(connection, words)
    tracking, client = tracking_of(connection), find(connection)
    mode = words[2].upper()
    if mode == "ON":
        _check(client, modes, prefixes)
        client = tracking.begin(connection, modes, redirect)
        if BCAST in modes:
            tracking.broadcast(client, prefixes or [""])
    elif mode == "OFF":
        tracking.end(connection)
    else:
        raise CommandError("syntax error")
    return Status("OK")


def _read_options(connection: Connection, words: Words) -> tuple[frozenset[str], int, list[str]]:
    """Return the modes, the id after REDIRECT (or 0) and the prefixes. Raises CommandError."""
    modes, redirect, prefixes = set(), 0, []
    options = iter(words[3:])
    for word in options:
        name = word.lower()
        if name in OPTIONS:
            modes.add(name)
            continue
        value = next(options, None) if name in ("redirect", "prefix") else None
        if value is None:
            raise CommandError("syntax error")
        if name == "prefix":
            prefixes.append(value)
        elif redirect:
            raise CommandError("A client can only redirect to a single other client")
        else:
            redirect = integer(value)
            if redirect not in connection.front.clients:
                raise CommandError("The client ID you want redirect to does not exist")
    return frozenset(modes), redirect, prefixes


def _check(client: TrackedClient | None, modes: frozenset[str], prefixes: list[str]) -> None:
    """Raise CommandError if the options conflict with each other or with the current ones."""
    before = frozenset() if client is None else client.modes
    again = (
        "before disabling tracking for this client, and then re-enabling it with a different mode"
    )
    if prefixes and BCAST not in modes:
        raise CommandError("PREFIX option requires BCAST mode to be enabled")
    if client is not None and (BCAST in before) != (BCAST in modes):
        raise CommandError(f"You can't switch BCAST mode on/off {again}.")
    if BCAST in modes and modes & {OPTIN, OPTOUT}:
        raise CommandError("OPTIN and OPTOUT are not compatible with BCAST")
    if modes >= {OPTIN, OPTOUT}:
        raise CommandError("You can't specify both OPTIN mode and OPTOUT mode")
    if {OPTIN, OPTOUT} <= before | modes:
        raise CommandError(f"You can't switch OPTIN/OPTOUT mode {again}.")

    known = [] if client is None else sorted(client.prefixes)
    if len(known) + len(prefixes) > TRACKED_PREFIXES_MAX:
        raise CommandError(f"a client tracks at most {TRACKED_PREFIXES_MAX} prefixes")
    for at, prefix in enumerate(prefixes):
        _check_prefix(prefix, known, "an existing")
        _check_prefix(prefix, prefixes[at + 1 :], "another provided")


def _check_prefix(prefix: str, others: list[str], which: str) -> None:
    for other in others:
        if prefix.startswith(other) or other.startswith(prefix):
            raise CommandError(
                f"Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single "
                "client must not overlap."
            )


def client_caching(connection: Connection, words: Words) -> Status:
    """CLIENT CACHING YES|NO: whether the keys of the next command are tracked."""
    client, answer = find(connection), words[2].upper()
    if client is None:
        raise CommandError(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or "
            "OPTOUT mode enabled"
        )
    if answer not in ("YES", "NO"):
        raise CommandError("syntax error")
    mode = OPTIN if answer == "YES" else OPTOUT
    if mode not in client.modes:
        raise CommandError(
            f"CLIENT CACHING {answer} is only valid when tracking is enabled in {mode.upper()} "
            "mode."
        )
    client.except_next_command()  # for NO too
    return Status("OK")


def client_trackinginfo(connection: Connection, words: Words) -> Map:
    """CLIENT TRACKINGINFO: how this connection tracks."""
    client = find(connection)
    if client is None:
        return Map({"flags": RedisSet(["off"]), "redirect": -1, "prefixes": []})
    flags = ["on"]
    for mode in OPTIONS:
        if mode in client.modes:
            flags.append(mode)
            if client.caching and mode in (OPTIN, OPTOUT):
                flags.append("caching-yes" if mode == OPTIN else "caching-no")
    if client.is_broken:
        flags.append("broken_redirect")
    prefixes = sorted(prefix for prefix in client.prefixes if BCAST in client.modes)
    return Map({"flags": RedisSet(flags), "redirect": client.redirect, "prefixes": prefixes})


def client_getredir(connection: Connection, words: Words) -> int:
    """CLIENT GETREDIR: the id that gets the invalidations; 0 if none, -1 without tracking."""
    client = find(connection)
    return -1 if client is None else client.redirect
