"""A handler gets a warning if a change to its helper would go unnoticed."""

import importlib
import sys

import pytest

from pyraft_fast._commands import fingerprint, reach
from pyraft_fast._server.upgrades.programs import Functions
from pyraft_fast.worker.redis_worker import RedisWorker

ADD = "def add(*_): return 100\n"
REGISTRY = f"STEPS = {{}}\ndef step(f): STEPS[f.__name__] = f\n@step\n{ADD}"
UNNOTICED = {
    "registry": (REGISTRY, "return STEPS[name]()"),
    "method": (f"class Broker:\n    {ADD}", "return getattr(Broker(), name)()"),
    "module": ("import job_steps", "return getattr(job_steps, name)()"),
    "globals": (ADD, "return globals()[name]()"),
    "import": ("", "import job_steps; return job_steps.add()"),
    "from": ("", "from job_steps import add; return add()"),
}
NOTICED = {
    "literal": (f"{ADD}STEPS = {{'add': add}}", "return STEPS[name]()"),
    "methods": (f"class Broker:\n    {ADD}STEPS = {{'add': Broker.add}}", "return STEPS[name]()"),
    "lambda": ("STEPS = {'add': lambda: 100}", "return STEPS[name]()"),
    "top import": ("from job_steps import add", "return add()"),
    "library": ("import math", "import json, wave; return getattr(math, name)(100)"),
    "field": ("class Job:\n    tries = 100", "return getattr(Job(), name)"),
}


@pytest.fixture
def offers_of(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def offers_of(top, body, number):
        program = (
            f"from pyraft_fast import raft\n{top}\n"
            f"@raft.write_handler\ndef dispatch(node, name: str):\n    {body}\n"
        )
        modules = {"job_queue": program, "job_steps": ADD}
        for name, text in modules.items():
            (tmp_path / f"{name}.py").write_text(text.replace("100", number))
        importlib.invalidate_caches()
        try:
            worker = RedisWorker()
            worker.handler["dispatch"] = importlib.import_module("job_queue").dispatch
            return Functions({0: worker}).scan()
        finally:
            for name in modules:
                sys.modules.pop(name, None)
            fingerprint.module_tree.cache_clear()
            fingerprint._constants.cache_clear()
            reach._globals_of.cache_clear()

    return offers_of


@pytest.mark.parametrize("style", UNNOTICED)
def test_code_that_is_found_at_run_time_gets_a_warning(offers_of, caplog, style):
    offers_of(*UNNOTICED[style], "100")
    assert caplog.text.count("handler 'dispatch' finds code through") == 1


@pytest.mark.parametrize("style", NOTICED)
def test_code_that_is_named_is_compared(offers_of, caplog, style):
    (old,) = offers_of(*NOTICED[style], "100")["dispatch"]
    (new,) = offers_of(*NOTICED[style], "200")["dispatch"]
    assert not old.is_same(new)
    assert not caplog.text
