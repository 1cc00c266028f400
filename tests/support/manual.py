"""The examples in the manual."""

import ast
import re
from typing import Any

from tests import ROOT

DOCS = ROOT / "docs"


def blocks(page: str, kind: str) -> list[str]:
    """The examples on a page, without their trailing comments."""
    found = re.findall(rf"```{kind}\n(.*?)```", (DOCS / page).read_text(), re.DOTALL)
    return [re.sub(r" +#.*", "", text) for text in found]


def example(page: str, words: str) -> str:
    """The one Python example on a page that contains these words."""
    (code,) = [code for code in blocks(page, "python") if words in code]
    return code


async def run_async(code: str, names: dict[str, Any]) -> dict[str, Any]:
    """Run an example that may use `await` outside a function, and return what it defines."""
    flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
    if waiting := eval(compile(code, "manual", "exec", flags, dont_inherit=True), names):
        await waiting
    return names
