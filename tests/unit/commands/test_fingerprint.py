"""Whether two versions of a program's handler count as the same code."""

import itertools
import sys
import types
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.reach import reach_of

PROGRAM = '''
import os

RATE = 100
FOLDER = os.getcwd()


def share(amount):
    return amount * RATE // 100


class Rounded:
    def __call__(self, amount):
        return round(amount)


def price(node, words):
    """What something costs."""
    node.data[words[1]] = str(share(int(words[2])))  # in cents
    return FOLDER, Rounded()(1)


other = lambda node, words: share(1)


def make(limit):
    def limited(node, words):
        return share(limit)
    return limited


limited = make(3)
'''
NUMBERS = itertools.count()


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Any]:
    def load(text: str) -> Any:
        name = f"program_{next(NUMBERS)}"
        path = tmp_path / f"{name}.py"
        path.write_text(text)
        module = types.ModuleType(name)
        module.__file__ = str(path)
        monkeypatch.setitem(sys.modules, name, module)
        exec(compile(text, str(path), "exec"), vars(module))
        return module

    return load


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("  # in cents", ""),
        ('"""What something costs."""', '"""Its price."""'),
        ("def price(node, words):", "\n\n\ndef price(\n    node,\n    words,\n):"),
        ("def share(amount)", "def unused():\n    pass\n\n\ndef share(amount)"),
        ("os.getcwd()", "os.sep"),  # may differ between nodes
    ],
)
def test_equivalent_code_has_the_same_fingerprint(
    load: Callable[[str], Any], old: str, new: str
) -> None:
    one, two = load(PROGRAM), load(PROGRAM.replace(old, new))
    assert PROGRAM.count(old) == 1
    for name in ("price", "other", "limited"):
        assert fingerprint(getattr(one, name)) == fingerprint(getattr(two, name)) > 0


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ("words[2]", "words[3]", {"price"}),
        ("RATE = 100", "RATE = 120", {"price", "other", "limited"}),
        ("amount * RATE", "amount + RATE", {"price", "other", "limited"}),
        ("return round(amount)", "return int(amount)", {"price"}),
        ("share(1)", "share(2)", {"other"}),
        ("share(limit)", "share(-limit)", {"limited"}),
    ],
)
def test_changed_code_has_another_fingerprint(
    load: Callable[[str], Any], old: str, new: str, changed: set[str]
) -> None:
    one, two = load(PROGRAM), load(PROGRAM.replace(old, new))
    for name in ("price", "other", "limited"):
        same = fingerprint(getattr(one, name)) == fingerprint(getattr(two, name))
        assert same == (name not in changed), name


LAZY = """
from django.utils.functional import SimpleLazyObject

settings = SimpleLazyObject(lambda: 1 / 0)


def make(enclosed):
    def price(node, words):
        return settings.FEE + settings.TAX.rate + enclosed.FEE
    return price
"""


@pytest.mark.parametrize("compute", [fingerprint, reach_of])
def test_it_does_not_matter_whether_a_lazy_object_can_load(
    load: Callable[[str], Any], compute: Callable[..., int]
) -> None:
    pytest.importorskip("django")
    program = load(LAZY)
    unloaded = compute(program.make(program.settings))
    program.settings._wrapped = object()
    assert unloaded == compute(program.make(program.settings)) != 0


def test_the_names_of_functions_do_not_count(load: Callable[[str], Any]) -> None:
    later = PROGRAM.replace("def price(", "def price_1(")
    assert fingerprint(load(PROGRAM).price) == fingerprint(load(later).price_1)


def test_a_function_without_source_has_no_fingerprint(load: Callable[[str], Any]) -> None:
    assert fingerprint(len) == 0
    scope: dict[str, Any] = {"__name__": "nowhere"}
    exec("def unwritten(node, words): return 1", scope)
    assert fingerprint(scope["unwritten"]) == 0
    price = load(PROGRAM).price
    assert fingerprint(partial(price, 1)) == fingerprint(price)
