"""The parts of Python and well-known libraries that a write may not use, with the remedies."""

from __future__ import annotations

import functools
import random
import sys
import types
from typing import Any, Final, NamedTuple


class Ban(NamedTuple):
    """Why a write may not use something, and what to do instead."""

    why: str
    instead: str
    fine_from: int = 0  # a call with at least this many arguments is fine; 0 means never


SYSTEM: Final = Ban(
    "each node has its own operating system and processes",
    "do that in the caller and pass the result as an argument",
)
HASH: Final = Ban(
    "the hashes of strings and most objects differ between processes", "use zlib.crc32 or hashlib"
)
OUTSIDE: Final = Ban(
    "it is not replicated, and a restart resets it", "keep it in the machine's state"
)
ORDER: Final = Ban("the order of a set differs between nodes", "use sorted(...)")
TIES: Final = Ban(
    "ties are broken by the order of the set, which differs between nodes",
    "sort it first, or end the key with the item itself, as in key=lambda x: (len(x), x)",
)
ROUNDING: Final = Ban(
    "floats round differently in a different order, and the order of a set differs between nodes",
    "sort it first, or use math.fsum",
)

# `time.*` covers everything in `time`, and `time.gmtime:1` is fine with one argument. The longest
# match wins. A class name covers both creating an instance and using a module-level one.
_TABLE: Final[tuple[tuple[Ban | None, str], ...]] = (
    (None, """
        time.strptime time.struct_time random.Random.* numpy.random._generator.Generator.*
        secrets.compare_digest os.path.* os.fspath os.fsencode os.fsdecode os.strerror
    """),
    (Ban("the time differs between nodes", "use self.now"), """
        time.* time.gmtime:1 time.strftime:2 datetime.datetime.now datetime.datetime.utcnow
        datetime.datetime.today datetime.date.today django.utils.timezone.now
    """),
    (Ban("nodes may be in different time zones", "name one, such as datetime.timezone.utc"), """
        time.localtime time.mktime time.ctime time.asctime datetime.datetime.astimezone:1
        datetime.datetime.fromtimestamp:2
    """),
    (Ban("it would block every node", "wait in the caller"), "time.sleep"),
    (Ban("each node would draw a different number", "use self.random"), """
        random.* random.Random:1 numpy.random.* numpy.random.default_rng:1 os.urandom os.getrandom
    """),
    (Ban(
        "each node would generate a different id",
        "use uuid.UUID(int=self.random.getrandbits(128), version=4), or an id from the caller",
    ), "uuid.uuid1 uuid.uuid4 uuid.uuid6 uuid.uuid7 uuid.getnode"),
    (Ban(
        "each node would get a different one", "let the caller make it and pass it as an argument"
    ), "secrets.*"),
    (Ban("the environment differs between nodes", "pass the value as an argument"), """
        os.environ os._Environ os._Environ.* os.getenv os.getenvb sys.argv platform.*
    """),
    (SYSTEM, "os.* signal.* subprocess.* multiprocessing.* psutil.*"),
    (Ban("every node would exit, and again after a restart", "raise an error"), """
        sys.exit os._exit os.abort
    """),
    (Ban(
        "files differ between nodes, and a restart runs the write again",
        "do that in the caller or in a callback",
    ), """
        builtins.open io.open os.open os.listdir os.scandir os.walk os.stat os.lstat os.getcwd
        os.remove os.unlink os.rename os.replace os.mkdir os.makedirs os.rmdir os.path.exists
        os.path.isfile os.path.isdir os.path.getsize os.path.getmtime os.path.realpath
        os.path.abspath pathlib.Path.* shutil.* tempfile.* glob.* sqlite3.* io.TextIOWrapper
    """),
    (Ban(
        "every node would do that, again at a restart, with different results",
        "do that in the caller, or in a callback of the leader, and pass the result as an argument",
    ), """
        socket.* ssl.* select.* selectors.* http.client.* smtplib.* ftplib.* urllib.request.*
        urllib3.* requests.* httpx.* aiohttp.* redis.* boto3.* botocore.* psycopg.* psycopg2.*
        sqlalchemy.engine.* sqlalchemy.orm.session.* pymongo.*
    """),
    (Ban(
        "concurrent work has no place in the log", "do that in the caller or in a callback"
    ), "threading.* asyncio.* concurrent.futures.* queue.*"),
    (Ban(
        "every node would print it, and again at a restart",
        "use logging, or print in the caller or in a callback",
    ), "builtins.print pprint.pprint sys.stdout sys.stderr"),
    (Ban("every node would ask", "let the caller ask and pass the answer as an argument"), """
        builtins.input sys.stdin
    """),
    (Ban(
        "object addresses differ between nodes", "compare with `is`, or number the objects"
    ), "builtins.id"),
    (OUTSIDE, "builtins.globals"),
)  # fmt: skip
RULES: Final[dict[str, Ban | None]] = {
    name.partition(":")[0]: rule and rule._replace(fine_from=int(name.partition(":")[2] or 0))
    for rule, names in _TABLE
    for name in names.split()
}
# Python's internal modules, and the public names for them.
HOMES: Final = {
    "posix": "os", "posixpath": "os.path", "genericpath": "os.path", "_io": "io", "_pyio": "io",
    "_thread": "threading", "_socket": "socket", "_random": "random", "_asyncio": "asyncio",
    "pathlib._local": "pathlib", "pathlib._abc": "pathlib", "_queue": "queue",
    "_sqlite3": "sqlite3", "_datetime": "datetime", "_pydatetime": "datetime",
}  # fmt: skip
FUNCTIONS: Final = (
    types.FunctionType, types.BuiltinFunctionType, types.MethodType, types.MethodDescriptorType,
    types.ClassMethodDescriptorType, types.WrapperDescriptorType, types.MethodWrapperType,
    functools._lru_cache_wrapper,
)  # fmt: skip


def rule_of(name: str) -> Ban | None:
    """The rule for a dotted name, or None if the name is allowed."""
    if name in RULES:
        return RULES[name]
    while name:
        name = name.rpartition(".")[0]
        if f"{name}.*" in RULES:
            return RULES[f"{name}.*"]
    return None


def name_of(value: Any) -> str:
    """The name under which the table lists a function, a class, or an instance's class."""
    for name in ("argv", "stdin", "stdout", "stderr"):
        if value is getattr(sys, name):
            return f"sys.{name}"
    if isinstance(value, types.ModuleType):
        return value.__name__
    owner = getattr(value, "__self__", None) if isinstance(value, FUNCTIONS) else None
    if isinstance(owner, random.Random):
        return f"random.{value.__name__}"
    if not isinstance(value, (type, *FUNCTIONS)):
        value = type(value)
    home = getattr(value, "__module__", None)
    if not isinstance(home, str):  # a method written in C
        home = getattr(value, "__objclass__", owner if isinstance(owner, type) else type(owner))
        home = home.__module__
    return f"{HOMES.get(home, home)}.{value.__qualname__}"
