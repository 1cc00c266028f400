"""Prints the dependencies of pyraft-fast on another system, as a requirements file.

Usage: python tools/dependencies.py linux|darwin

Even with `--platform`, pip evaluates conditions such as `sys_platform == 'linux'` for its own host.
"""

import sys
from importlib.metadata import requires

from packaging.requirements import Requirement

environment = {"sys_platform": sys.argv[1], "extra": ""}
for requirement in map(Requirement, requires("pyraft-fast")):
    if requirement.marker is None or requirement.marker.evaluate(environment):
        print(f"{requirement.name}{requirement.specifier}")
