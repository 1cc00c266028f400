"""Finds the fields of a dataclass or a model that a call leaves to their default factories."""

import ast
from collections.abc import Iterator

from pyraft_fast._commands.sources.modules import Place


def fields_left_to(lineage: list[Place], call: ast.Call) -> Iterator[Place]:
    """Yield the fields that a call leaves out. `lineage` has the class and then its bases."""
    fields: dict[str, tuple[Place, bool]] = {}  # with whether each takes a positional argument
    for module, kind in reversed(lineage):
        if (kind, "__init__") in module.bindings:  # it may pass anything on
            return
        decorators = getattr(kind, "decorator_list", ())
        is_positional = not any(_says(one, "kw_only", True) for one in decorators)
        for field in ast.iter_child_nodes(kind):
            if not isinstance(field, ast.AnnAssign) or "ClassVar" in ast.unparse(field.annotation):
                continue
            if ast.unparse(field.annotation).endswith("KW_ONLY"):
                is_positional = False
            else:
                is_apart = _says(field.value, "kw_only", True) or _says(field.value, "init", False)
                fields[ast.unparse(field.target)] = (module, field), is_positional and not is_apart

    given = [name for name, (_, is_positional) in fields.items() if is_positional][: len(call.args)]
    given += [str(keyword.arg) for keyword in call.keywords]
    yield from (place for name, (place, _) in fields.items() if name not in given)


def factories_in(field: ast.AST) -> Iterator[ast.expr]:
    """pydantic also takes a factory inside `Annotated`, and attrs one inside `Factory`."""
    for node in ast.walk(field):
        match node:
            case ast.keyword("default_factory" | "factory", factory):
                yield factory
            case ast.Call(ast.Name("Factory") | ast.Attribute(_, "Factory"), [factory, *_]):
                yield factory


def default_methods(field: Place) -> Iterator[Place]:
    """The methods that attrs takes as a field's factory, such as one with `@id.default`."""
    module, node = field
    for method in ast.iter_child_nodes(module.parents[node]):
        for decorator in getattr(method, "decorator_list", ()):
            match decorator, node:
                case ast.Attribute(ast.Name(name), "default"), ast.AnnAssign(ast.Name(own)):
                    if name == own:
                        yield module, method


def _says(call: ast.AST | None, option: str, value: bool) -> bool:
    """Whether this is a call with a keyword such as `kw_only=True`."""
    keywords = getattr(call, "keywords", ())
    return any(one.arg == option and getattr(one.value, "value", None) is value for one in keywords)
