"""The programs of Redis or Valkey that tests use, and what happens on a host without them."""

import os
import shutil
from typing import Any, Final, NoReturn

import pytest

STRICT: Final = "PYRAFT_FAST_TEST_STRICT"  # CI sets it, so that it cannot lose tests unnoticed

# Each release changes some replies. Add one here after running the comparisons with it.
REDIS_7: Final = ("Redis 7.0", "Redis 7.2", "Redis 7.4")
REDIS_8: Final = ("Redis 8.0", "Redis 8.6", "Redis 8.8")
VALKEY: Final = ("Valkey 8.1", "Valkey 9.0", "Valkey 9.1")
KNOWN: Final = (*REDIS_7, *REDIS_8, *VALKEY)


def _skip(reason: str) -> NoReturn:
    __tracebackhide__ = True  # the summary names the test's own line
    if os.environ.get(STRICT):
        pytest.fail(f"{reason}, and {STRICT} forbids skipping this test")
    pytest.skip(reason)


def require_program(name: str) -> str:
    """The path of a program, or else of its counterpart in Valkey. Skips the test without one."""
    __tracebackhide__ = True
    path = shutil.which(name) or shutil.which(name.replace("redis-", "valkey-"))
    if path is None:
        _skip(f"{name} is not installed")
    return path


def version_of(client: Any) -> str:
    """A server's name and version, such as "Valkey 9.1"."""
    info = client.info("server")
    name = "Valkey" if "valkey_version" in info else "Redis"  # Valkey reports both versions
    major, minor, *_ = str(info[f"{name.lower()}_version"]).split(".")
    return f"{name} {major}.{minor}"


def require_version(client: Any, *versions: str, because: str) -> None:
    """Skip the test unless the server is one of these."""
    __tracebackhide__ = True
    version = version_of(client)
    if version not in versions:
        _skip(f"needs {' or '.join(versions)}, not {version}: {because}")
