"""No value ends the process. Each case has a process of its own, in case it does."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.long
@pytest.mark.parametrize("case", ["frozen_time", "endless_values"])
def test_the_compiled_modules_cope(case):
    script = Path(__file__).with_name("odd_values.py")
    done = subprocess.run(
        [sys.executable, "-X", "faulthandler", script, case], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout[-100:] + done.stderr[-3000:]
