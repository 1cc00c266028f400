"""Prints the lowest versions that the installed pyraft-fast allows, as arguments for pip."""

import re
from importlib.metadata import requires

# Programs bring their own pydantic. A recent FastAPI would not start with an old one.
FROM_TESTS = ("fastapi", "pydantic")

for requirement in requires("pyraft-fast") or []:
    name = re.split(r"[^\w-]", requirement)[0]
    if "extra ==" not in requirement or name in FROM_TESTS:
        (version,) = re.findall(r">=([\d.]+)", requirement)
        print(f"{name}=={version}")
