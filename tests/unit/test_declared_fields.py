"""A field that a `.pxd` file lacks fails only in the compiled module, so look for them here."""

import ast
import re

import pytest

from tests import ROOT

DECLARATIONS = sorted((ROOT / "pyraft_fast").glob("**/*.pxd"))
CLASS = re.compile(r"^cdef class (\w+)(?:\((\w+)\))?:\n((?:(?:    .*)?\n)*)", re.MULTILINE)
CLASSES = {
    (path, name): (base, set(re.findall(r"\w+", body)))
    for path in DECLARATIONS
    for name, base, body in CLASS.findall(path.read_text())
}


def declared(path, name):
    base, words = CLASSES[path, name]
    return words.union(*(declared(*key) for key in CLASSES if key[1] == base))


@pytest.mark.parametrize(
    "path", [path for path in DECLARATIONS if path.parent.name != "_native"], ids=lambda p: p.stem
)
def test_every_assigned_field_is_declared(path):
    for found in ast.parse(path.with_suffix(".py").read_text()).body:
        if isinstance(found, ast.ClassDef) and (path, found.name) in CLASSES:
            assigned = {
                node.attr
                for node in ast.walk(found)
                if isinstance(node, ast.Attribute)
                and isinstance(node.ctx, ast.Store)
                and ast.unparse(node.value) == "self"
            }
            assert not assigned - declared(path, found.name), found.name


def test_no_module_imports_a_name_that_is_a_c_variable():
    """A constant that a `.pxd` file declares is not an attribute of the compiled module."""
    hidden = {
        (".".join(path.relative_to(ROOT).with_suffix("").parts), name)
        for path in DECLARATIONS
        for names in re.findall(r"(?m)^cdef (?!class)[^(\n]*$", path.read_text())
        for name in re.findall(r"\w+", names)
    }
    imported = {
        (module, name)
        for path in (ROOT / "pyraft_fast").rglob("*.py")
        for module, names in re.findall(r"from (\S+) import (\([^)]*\)|.*)", path.read_text())
        for name in re.findall(r"\b[A-Z_]+\b", names)
    }
    assert hidden
    assert not sorted(hidden & imported)
