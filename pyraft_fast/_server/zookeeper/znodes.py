"""A znode, and ZooKeeper's rules for paths and access control lists."""

import base64
import hashlib
import re
from collections.abc import Sequence
from struct import Struct
from typing import Final

import msgspec

from pyraft_fast._server.zookeeper.wire import Acl, Code, Refused

PATH_CHARS_MAX: Final = 4096
ACL_ENTRIES_MAX: Final = 64
IDENTITY_CHARS_MAX: Final = 1024
READ, WRITE, CREATE, DELETE, ADMIN, ALL = 1, 2, 4, 8, 16, 31
OPEN: Final = (Acl(ALL, "world", "anyone"),)
BUILT_IN: Final = ("/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota")
CONFIG: Final = BUILT_IN[2]  # Curator takes its servers from there, so no client may write it
SUPER: Final = "super"  # passes every ACL; no client can claim it, since digests contain a colon
STAT: Final = Struct("!qqqqiiiqiiq")
# Names are not empty, "." or "..", and have no control characters or private-use characters.
_PATH: Final = re.compile(r"/|(/(?!\.\.?(/|\Z))[ -.0-~\u00a0-\ud7ff\uf900-\uffef]+)+")


class Znode(msgspec.Struct, frozen=True, array_like=True):
    """All about a znode except its data, which would be rewritten with every new child."""

    czxid: int = 0
    mzxid: int = 0
    pzxid: int = 0
    ctime: int = 0
    mtime: int = 0
    version: int = 0
    aversion: int = 0
    owner: int = 0  # an ephemeral znode's session, or minus a TTL node's lifetime in ms
    data_bytes: int = 0
    children: int = 0
    children_created: int = 0  # the next sequence number
    is_container: bool = False
    acl: tuple[Acl, ...] = ()  # empty in place of OPEN, which most znodes have

    @property
    def session(self) -> int:
        """The session of an ephemeral znode, or else 0."""
        return max(self.owner, 0)

    def is_expired(self, now_ms: int) -> bool:
        """Whether it is childless, and a container that had children or a TTL node that is due."""
        if self.owner < 0:
            return not self.children and now_ms - self.mtime > -self.owner
        return self.is_container and self.children_created > 0 and not self.children

    def stat(self) -> bytes:
        """Encode its Stat."""
        cversion = int32(2 * self.children_created - self.children)  # creations plus deletions
        return STAT.pack(
            self.czxid,
            self.mzxid,
            self.ctime,
            self.mtime,
            self.version,
            cversion,
            self.aversion,
            self.session,
            self.data_bytes,
            self.children,
            self.pzxid,
        )

    def allows(self, permissions: int, identities: Sequence[str]) -> bool:
        """Whether a client with these identities has any of the permissions."""
        if not self.acl or SUPER in identities:
            return True
        return any(
            one.permissions & permissions and (one.scheme == "world" or one.id in identities)
            for one in self.acl
        )


def require(znode: Znode | None, permissions: int, identities: Sequence[str]) -> Znode:
    """Return the znode if it exists and allows the access. Raises Refused."""
    if znode is None:
        raise Refused(Code.NO_NODE)
    if not znode.allows(permissions, identities):
        raise Refused(Code.NO_AUTH)
    return znode


def int32(number: int) -> int:
    """Wrap a counter around, as Java's int does."""
    return (number + 2**31) % 2**32 - 2**31


def check_path(path: str) -> None:
    """Raise Refused unless a znode can have this path."""
    if len(path) > PATH_CHARS_MAX or not _PATH.fullmatch(path):
        raise Refused(Code.BAD_ARGUMENTS)


def split(path: str) -> tuple[str, str]:
    """The parent's path and the last name: "/a" gives ("/", "a")."""
    parent, _, name = path.rpartition("/")
    return parent or "/", name


def identity_of(credentials: str) -> str:
    """The id that "user:password" has in digest ACLs."""
    digest = hashlib.sha1(credentials.encode(), usedforsecurity=False).digest()
    return f"{credentials.partition(':')[0]}:{base64.b64encode(digest).decode()}"


def stored_acl(given: tuple[Acl, ...], identities: Sequence[str]) -> tuple[Acl, ...]:
    """Validate a client's ACL, and put its identities in place of "auth". Raises Refused."""
    if given == OPEN:
        return ()
    acl: list[Acl] = []
    identities = [one for one in identities if one != SUPER]
    for one in dict.fromkeys(given):
        is_digest = one.scheme == "digest" and one.id.count(":") == 1
        if one.scheme == "auth" and identities:
            acl += [Acl(one.permissions, "digest", identity) for identity in identities]
        elif one[1:] == ("world", "anyone") or (is_digest and len(one.id) <= IDENTITY_CHARS_MAX):
            acl.append(one)
        else:
            raise Refused(Code.INVALID_ACL)
    if not 0 < len(acl) <= ACL_ENTRIES_MAX:
        raise Refused(Code.INVALID_ACL)
    return tuple(acl)
