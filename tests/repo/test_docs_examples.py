"""Every Python example in the manual is valid syntax, including those that no test runs."""

from __future__ import annotations

import ast
import re
import textwrap

from tests.support.manual import DOCS


def test_every_example_is_python() -> None:
    for page in DOCS.glob("*.md"):
        for block in re.findall(r"(?s)```python\n(.*?)```", page.read_text()):
            ast.parse(textwrap.dedent(block), page.name)
