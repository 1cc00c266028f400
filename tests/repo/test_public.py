"""The layout shows what is public."""

import re

from tests import ROOT
from tests.support.sources import PACKAGE, PYTHON


def test_every_module_is_in_the_reference_or_has_an_underscore():
    table = (ROOT / "docs/api.md").read_text().partition("## Modules")[2].partition("--- |\n")[2]
    listed = {
        name for row in table.splitlines() for name in re.findall(r"`(.+?)`", row.split("|")[1])
    }
    with_packages = listed | {name.partition(".")[0] for name in listed}
    paths = [path.relative_to(PACKAGE).with_suffix("") for path in PYTHON]
    names = {".".join(path.parts).removesuffix(".__init__") for path in paths}
    assert {name for name in names if not re.search(r"\b_", name)} == with_packages
