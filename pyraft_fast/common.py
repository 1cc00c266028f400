"""The contents of pyraft's `common` module, under the same names.

The `ERROR_*` constants are shared instances for a handler to *return*. To raise an error, create a
new `RaftException`. Programs also get some standard modules from `from common import *`.
"""

import logging
import os
import socket
import sys
import threading
import time
from typing import Final

from pyraft_fast.errors import CommandError, RaftException, WrongType
lazy from pyraft_fast.future import Future

__all__ = [
    "CONF_LOG_FILE_MAX",
    "CONF_LOG_MAX",
    "CONF_PING_TIMEOUT",
    "CONF_VOTING_TIME",
    "ERROR_APPEND_ENTRY",
    "ERROR_CAST",
    "ERROR_INVALID_PARAM",
    "ERROR_NOT_EXISTS",
    "ERROR_TYPE",
    "Future",
    "RaftException",
    "bytes_to_str",
    "intcast",
    "logging",
    "os",
    "socket",
    "sys",
    "threading",
    "time",
]

LOG_MAX_DEFAULT: Final = 100_000
CONF_LOG_MAX: int = LOG_MAX_DEFAULT  # commands applied between two automatic snapshots
CONF_LOG_FILE_MAX: int = 10_000  # ignored: log files are limited in bytes
CONF_VOTING_TIME: float = 1.0  # ignored: see --election-ms
CONF_PING_TIMEOUT: float = 5  # ignored: see --election-ms

ERROR_CAST: Final = CommandError("number format error")
ERROR_APPEND_ENTRY: Final = RaftException("append entry failed")
ERROR_TYPE: Final = WrongType("invalid data type")
ERROR_NOT_EXISTS: Final = CommandError("not exists")
ERROR_INVALID_PARAM: Final = CommandError("invalid parameter")


def intcast(src: int | str) -> int | None:
    """Parse a decimal integer, which may be negative. Returns None if `src` is not one."""
    if isinstance(src, int):
        return src
    try:
        return int(src) if src == src.strip() and "_" not in src else None
    except ValueError:
        return None


def bytes_to_str(b: bytes) -> str:
    """Bytes as two-digit hexadecimal words, for log lines."""
    return b.hex(" ")
