"""Marks the tests that a build with PYRAFT_FAST_POSIX cannot pass."""

import pytest

from pyraft_fast._runtime.platform import IS_LINUX

LINUX_ONLY = pytest.mark.skipif(not IS_LINUX, reason="this build avoids the calls of Linux")
