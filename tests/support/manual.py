"""The examples in the manual."""

from __future__ import annotations

import re

from tests import ROOT

DOCS = ROOT / "docs"


def blocks(page: str, kind: str) -> list[str]:
    """The examples on a page, without their trailing comments."""
    found = re.findall(rf"```{kind}\n(.*?)```", (DOCS / page).read_text(), re.DOTALL)
    return [re.sub(r" +#.*", "", text) for text in found]
