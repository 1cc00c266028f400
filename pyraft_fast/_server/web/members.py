"""The rows of the page's table of members, from consensus and from the members' own cards."""

import re
from collections.abc import Mapping
from typing import Any, Final

from pyraft_fast._config.address import ANYWHERE, Address, is_loopback, parse_address
from pyraft_fast._version import VERSION
from pyraft_fast.errors import ConfigError

HOST: Final = re.compile(r"[\w.:-]+", re.ASCII)  # nothing that means something else in a URL
UNKNOWN: Final = -1


def members_of(info: Mapping[str, Any]) -> list[dict[str, object]]:
    """Describe each member, given the `public_figures`."""
    return [_member(member, info) for member in info["members"]]


def _member(member: Mapping[str, Any], info: Mapping[str, Any]) -> dict[str, object]:
    nid = member["nid"]
    shown = {"id": nid, "address": member["addr"], "here": nid == info["nid"]}
    shown["lag"] = _lag(member, info)
    if nid == info["nid"]:
        return {**shown, "role": info["role"], "release": VERSION, "page": ""}

    role = "follower" if member["role"] == "voter" else member["role"]
    shown["role"] = "leader" if nid == info["leader_nid"] else role
    if nid in info["members_down"]:
        shown["role"] = "down"
    elif nid in info["members_awaited"]:
        shown["role"] = "awaited"
    shown["silent"] = member.get("contact_ms", UNKNOWN)
    card = info["cards"].get(nid)
    shown["release"] = card.release if card else ""
    shown["page"] = page_url(card.http, card.has_tls, member["addr"], info["addr"]) if card else ""
    return shown


def _lag(member: Mapping[str, Any], info: Mapping[str, Any]) -> int:
    """Return how many of the leader's entries a member lacks. Only the leader can count them."""
    leader = info["leader_nid"]
    if not leader or leader in info["members_down"]:
        return UNKNOWN
    if member["nid"] == leader:
        return 0
    card = info["cards"].get(leader)
    return int(card.lags.get(member["nid"], UNKNOWN) if card else member.get("lag", UNKNOWN))


def page_url(http: str, has_tls: bool, member_address: str, own_address: str) -> str:
    """Return the link to a member's page, which listens on `http`, or "" if none would work."""
    try:
        page, member, own = map(parse_address, (http, member_address, own_address))
    except ConfigError:
        return ""
    if page.host in ANYWHERE:
        page = Address(member.host, page.port)
    # A page on another host's loopback address is out of reach. The link would lead to the
    # reader's own host instead.
    is_near = member.host == own.host or is_loopback(member.host)
    if (is_loopback(page.host) and not is_near) or not HOST.fullmatch(page.host):
        return ""
    return f"{'https' if has_tls else 'http'}://{page}/"
