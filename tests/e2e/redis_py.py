"""The versions of redis-py that are tested, and where they are installed."""

import sys
from pathlib import Path

CLIENTS = Path(sys.prefix) / "clients"
VERSIONS = ("3.4.1", "5", "7", "8")
