"""Prints the lowest versions that the installed pyraft-fast allows, as arguments for pip."""

import re
from importlib.metadata import requires

for requirement in requires("pyraft-fast") or []:
    name = re.split(r"[^\w-]", requirement)[0]
    if "extra ==" not in requirement or name == "pydantic":  # which programs bring
        (version,) = re.findall(r">=([\d.]+)", requirement)
        print(f"{name}=={version}")
