"""No class of six public packages changes in silence: as state, as an argument or as an answer."""

import importlib
import pkgutil
import random
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
from pydantic import BaseModel
from typing_extensions import is_typeddict

from pyraft_fast import Machine, read, write
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.testing import Cluster
from tests.libraries.samples import sample
from tests.libraries.servers import INSTALLED

sys.path.append(str(INSTALLED / "models"))  # last, so that pydantic is the one under test

# How many classes of each package must come back exactly, and how many are tried at most.
PACKAGES = {
    "openai.types": (210, 220),
    "anthropic.types": (150, 170),
    "mcp_types": (90, 100),
    "openapi_pydantic": (45, 70),
    "ollama": (15, 40),
    "geojson_pydantic": (8, 10),
}
SAMPLES = 4  # of each class
ATTEMPTS = 60  # to draw them


def classes_in(package: str) -> list[Any]:
    root = importlib.import_module(package)
    names = [package, *(one.name for one in pkgutil.walk_packages(root.__path__, f"{package}."))]
    found = {}
    for name in names:
        for cls in [*vars(importlib.import_module(name)).values()]:
            is_record = is_typeddict(cls) or type(cls) is type(BaseModel)
            if is_record and cls.__module__ == name:
                found[f"{name}.{cls.__name__}"] = cls
    return [found[name] for name in sorted(found)]


def samples_of(cls: Any) -> list[Any]:
    rng, found = random.Random(cls.__name__), []
    for _ in range(ATTEMPTS):
        with suppress(ValueError, NameError, TypeError):  # it may be abstract
            if len(found) < SAMPLES:
                found.append(sample(rng, cls))
    return found


def spelled(value: Any) -> str:
    """All that a value holds, without the product's help. 1 may stand for 1.0, but not for True."""
    if isinstance(value, BaseModel):
        given = sorted(value.model_fields_set)
        parts = [vars(value), value.model_extra or {}, value.__pydantic_private__, given]
        return type(value).__name__ + spelled(parts)
    if isinstance(value, dict):
        items = sorted(f"{key!r}: {spelled(item)}" for key, item in value.items())
    elif isinstance(value, list | tuple | Iterator):
        items = [spelled(item) for item in value]
    else:
        return repr(int(value) if type(value) is float and value.is_integer() else value)
    name = "list" if isinstance(value, Iterator) else type(value).__name__
    return f"{name}({', '.join(items)})"


def box_of(cls: Any) -> Any:
    def put(self, key: int, value) -> str:
        self.items[key] = value
        return spelled(value)

    def look(self, key: int) -> str:
        return spelled(self.items[key])

    def get(self, key: int):
        return self.items[key]

    put.__annotations__["value"] = get.__annotations__["return"] = cls
    commands = {"put": write(put), "look": read(look), "get": read(get), "take": write(get)}
    return type("Box", (Machine,), {"__annotations__": {"items": dict[int, cls]}, **commands})


def changes_in(cls: Any) -> list[tuple[str, str]]:
    """The inputs and outputs, where they differ. Samples are drawn anew for each use."""
    box = box_of(cls)
    with Cluster(box, nodes=1) as cluster:
        came = [cluster[box].put(*pair) for pair in enumerate(samples_of(cls))]
        went = [spelled(value) for value in samples_of(cls)]
        cluster.restart()
        for key, value in enumerate(samples_of(cls)):
            calls = cluster[box]
            came += [calls.look(key), spelled(calls.get(key)), spelled(calls.take(key))]
            went += [spelled(value)] * 3
    return [pair for pair in zip(went, came, strict=True) if pair[0] != pair[1]]


@pytest.mark.timeout(900)
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("package", PACKAGES)
def test_a_public_class_is_exact_or_refused(package: str, caplog) -> None:
    exact_min, tried_max = PACKAGES[package]
    classes = classes_in(package)
    random.Random(1).shuffle(classes)
    outcomes: Counter[str] = Counter()
    for cls in classes:
        if outcomes.total() == tried_max or not samples_of(cls):
            continue
        caplog.clear()
        try:
            changes = changes_in(cls)
        except (ConfigError, CommandError, TypeError) as error:
            outcome, detail = "refused", str(error)
        else:
            detail = str(caplog.messages or changes[:1])
            outcome = "changed or warned" if changes or caplog.messages else "exact"
        outcomes[outcome] += 1
        if outcome != "exact":
            print(f"{outcome}: {cls.__name__}: {detail:.2000}")
    print(package, dict(outcomes))
    assert not outcomes["changed or warned"]
    assert outcomes["exact"] >= exact_min
