"""Programs that are made from text, for tests of the rules for writes."""

from __future__ import annotations

import itertools
import sys
import types
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines.purity import check_pure

HEAD = """\
from __future__ import annotations

import asyncio, collections, contextlib, datetime as dt, decimal, functools, hashlib, itertools
import json, logging, math, os, pathlib, random, re, secrets, socket, subprocess, sys, threading
import time, urllib.parse, urllib.request, uuid
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from enum import Enum
from types import MappingProxyType

from pyraft_fast.machines.purity import pure

class Machine:
    now: datetime
    random: random.Random

@dataclass
class Order:
    item: str
    amount: int
    tags: set[str] = field(default_factory=set)
    lines: list[str] = field(default_factory=list)

    def cancel(self):
        self.amount = 0

"""
MACHINE = """
class Orders(Machine):
    orders: dict[str, Order]
    names: set[str]

    def add(self, id: str, item: str, amount: int) -> bool:
"""
Program = Callable[..., types.ModuleType]
_numbers = itertools.count()


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Program]:
    """A factory that builds a program's modules from source."""
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    made: list[str] = []

    def make(source: str, name: str = "orders") -> types.ModuleType:
        path = tmp_path / f"{name}.py"
        path.write_text(source)
        # Each module needs a unique name, since sources are read only once per process.
        unique = f"{name}_{next(_numbers)}"
        module = types.ModuleType(unique)
        module.__file__ = str(path)
        sys.modules[unique] = module
        made.append(unique)
        exec(compile(source, str(path), "exec"), vars(module))
        return module

    yield make
    for name in made:
        del sys.modules[name]


def refusal(program: Program, body: str, before: str = "", owner: bool = True) -> str:
    """The error message for a write with this body, or "" if it passes."""
    lines = "\n".join(f"        {line}" for line in body.splitlines())
    module = program(HEAD + before + MACHINE + lines + "\n")
    try:
        check_pure(module.Orders.add, "orders.add", module.Orders if owner else None)
    except ConfigError as error:
        return str(error)
    return ""
