"""The Python builds that uv installs are made for an old C library, and lack a few things."""

import re

from tests.support.sources import CYTHON, PYTHON

MISSING = re.compile(
    r"os\.(memfd_create|getrandom|copy_file_range)\(|os\.MFD_|fcntl\.F_\w*SEAL|socket\.TCP_NOTSENT"
)


def test_the_product_uses_nothing_that_standalone_builds_lack() -> None:
    assert not [path for path in PYTHON + CYTHON if MISSING.search(path.read_text())]
