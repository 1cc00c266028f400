"""Which edits of a program make a write handler count as changed, and which do not."""

import ast
import importlib
import itertools
import linecache
import sys
from types import ModuleType

import pytest

from pyraft_fast._commands import fingerprint, reach
from pyraft_fast._commands.sources import dependencies, modules
from pyraft_fast._commands.sources.names import LOADED_EARLY
from pyraft_fast._commands.sources.spelling import spell
from pyraft_fast._server.upgrades.programs import Functions
from pyraft_fast.worker.redis_worker import RedisWorker
from tests.support.samples import sample

IMPORTS = "import contextlib, functools, importlib, json, os\nfrom pyraft_fast import raft\n"
UNRELATED = "\ndef unrelated(): return 777\n"
ADD = "def add(*_): return 100\n"
REGISTRY = "STEPS = {}\ndef step(f): STEPS[f.__name__] = f; return f\n"
FEE = """
def fee(percent):
    def decorate(function):
        @functools.wraps(function)
        def wrapper(*args): return function(*args) - percent
        return wrapper
    return decorate
"""
FACTORY = "def make(fee):\n def run(node, words): return fee\n return run\n"
BANK = (
    "class Bank:\n def __init__(self, fee): self.fee = fee\n def run(self, *_): return self.fee\n"
)
ORDER = "class Order:\n @property\n def fee(self): return 100\n def unused(self): return 777\n"


def handler(top, body="return 1"):
    return f"{top}\ndef run(node, words): {body}\n"


# Each has the modules `jobs`, whose `run` is the handler, `steps` and `plugin`. The edit is of 100.
FOLLOWED = {
    "record": [handler("class A:\n n = 100\n def unused(self): self.n = 777", "return A().n")],
    "class pattern": [handler(ORDER, "\n match Order():\n  case Order(fee=fee): return fee")],
    "positional pattern": [
        handler(
            f"{ORDER} __match_args__ = ('fee',)", "\n match Order():\n  case Order(fee): return fee"
        )
    ],
    "hasattr": [handler(ORDER, "return hasattr(Order(), 'fee')")],
    "lazy from": [handler("lazy from steps import add", "return add()"), ADD],
    "lazy import": [handler("lazy import steps", "return steps.add()"), ADD],
    "type alias": [handler("type Cents = tuple[100]", "return Cents.__value__")],
    "generic": [handler("class Box[T]:\n def get[U](self): return 100", "return Box[int]().get()")],
    "template": [handler(ADD, "return t'{add()!r:>{len(words)}}'")],
    "bare exceptions": [
        handler("class Low(Exception): n = 100", "\n try: pass\n except KeyError, Low: pass")
    ],
    "unpacking comprehension": [handler(ADD, "return {**add() for _ in [*w for w in words]}")],
    "factory's default": [f"{FACTORY.replace('(fee)', '(fee=100)')}run = make()"],
    "decorator's argument": [handler(f"{FEE}@fee(777)\ndef other(): pass\n@fee(100)")],
    "helper's decorator": [handler(f"{FEE}@fee(100)\ndef add(): return 1", "return add()")],
    "inner decorator": [handler(FEE, "\n @fee(100)\n def add(): return 1\n return add()")],
    "library's decorator": [handler("@functools.lru_cache(100)")],
    "other module's wrapper": [
        handler("import steps\n@steps.fee(1)"),
        FEE.replace("- ", "- 100 * "),
    ],
    "wrapped helper": [handler(f"from steps import fee\n@fee(1)\n{ADD}", "return add()"), FEE],
    "context manager": [handler(f"@contextlib.contextmanager\n{ADD}", "return add()")],
    "inner import": [handler("", "import steps; return steps.add()"), ADD],
    "inner from": [handler("", "from steps import add as plus; return plus()"), ADD],
    "star import": [handler("from steps import *", "return add()"), ADD],
    "library's name": [handler("", "from math import log100 as log; return log(2)")],
    "literal": [handler(f"{ADD}STEPS = {{'add': add}}", "return STEPS[words[1]]()")],
    "condition": [handler("FEE = 1\nif os.getpid() == -100: FEE = 2", "return FEE")],
    "loop": [handler("for FEE in range(100): pass", "return FEE")],
    "shadowed global": [handler("fee = 100", "return [fee for fee in words], fee")],
    "constant getattr": [handler(f"class Job:\n {ADD}", "return getattr(Job(), 'add')()")],
    "library's hook": [handler(f"class Job(json.JSONEncoder):\n {ADD}", "return Job().encode(1)")],
    "quoted type": [handler("class A:\n n = 100\nclass B:\n a: 'list[A]'", "return B()")],
    "node's method": [handler(f"class Mine(raft.RaftNode):\n {ADD}", "return node.add()")],
    "node's field": [handler("def main():\n n = raft.RaftNode('777')\n n.fee = 100", "node.fee")],
    "closure's variable": ["def make():\n fee = 100\n return lambda *_: fee\nrun = make()"],
    "changed copy": [handler("FEES = {'a': 100}\nown = FEES.copy()\nown['a'] = 777", "FEES")],
    "changed result": [handler("def new(): return [100]\nnew().append(777)", "return new()")],
    "shared logger": [
        handler("import logging\nlog = logging.getLogger()\nlog.info(777)", "log.info(100)")
    ],
}
BY_STATEMENT = {
    "factory": [f"{FACTORY}run = make(100)"],
    "factory in a loop": [f"{FACTORY}for fee in [100]: run = make(fee)"],
    "factory in a table": [f"{FACTORY}MAKERS = [make]\nrun = MAKERS[0](100)"],
    "factory's alias": [f"{FACTORY}build = make\nrun = build(100)"],
    "other module's factory": ["from steps import make as build\nrun = build(100)", FACTORY],
    "applied decorator": [handler(FEE) + "run = fee(100)(run)"],
    "partial": ["def pay(fee, *_): return fee\nrun = functools.partial(pay, 100)"],
    "bound method": [f"{BANK}run = Bank(100).run"],
    "callable object": [f"{BANK.replace('run', '__call__')}run = Bank(100)"],
    "changed object": [f"{BANK}bank = Bank(1)\nbank.fee = 100\nrun = bank.run"],
    "registry": [handler(f"{REGISTRY}@step\n{ADD}", "return STEPS[words[1]]()")],
    "registered handler": [handler(f"{REGISTRY}@step\n{ADD}@step", "return STEPS[words[1]]()")],
    "plugin": [handler(REGISTRY, "return STEPS['add']()"), "", f"import jobs\n@jobs.step\n{ADD}"],
    "item": [handler("FEES = {}\nFEES['a'] = 100", "return FEES['a']")],
    "item of an alias": [handler("FEES = {}\nfees = FEES\nfees['a'] = 100", "return FEES['a']")],
    "alias of a part": [handler("FEES = {'eu': {}}\neu = FEES['eu']\neu['a'] = 100", "FEES")],
    "parts in a loop": [handler("FEES = {}\nfor _, of in FEES.items(): of.append(100)", "FEES")],
    "getter": [
        handler("FEES = {}\ndef fees(): return FEES", "return FEES['a']"),
        "",
        "import jobs\njobs.fees()['a'] = 100",
    ],
    "cached registry": [
        handler("@functools.cache\ndef table(): return {}", "return table()['add']()"),
        "",
        f"import jobs\ndef step(f): jobs.table()[f.__name__] = f\n@step\n{ADD}",
    ],
    "setattr of a class": [handler("class A: pass\nfor n in [100]: setattr(A, 'n', n)", "A.n")],
    "filled list": [handler("FEES = []\ndef fill(to): to.append(100)\nfill(FEES)", "return FEES")],
    "global": [handler("def use(fee):\n global FEE\n FEE = fee\nuse(100)", "return FEE")],
    "patched constant": [handler("FEE = 1", "return FEE"), "", "import jobs\njobs.FEE = 100"],
    "overload": [
        handler(f"@functools.singledispatch\ndef f(x): pass\n@f.register(int)\n{ADD}", "f(1)")
    ],
    "subclass": [handler(f"class A: pass\nclass B(A):\n {ADD}", "A.__subclasses__()[0]().add()")],
    "method by name": [handler(f"class Job:\n {ADD}", "return getattr(Job(), words[1])()")],
}
BY_MODULE = {
    "function by name": [handler("import steps", "return getattr(steps, words[1])()"), ADD],
    "globals": [handler(ADD, "return globals()[words[1]]()")],
    "generated global": [handler("globals().update(FEE=100)", "return FEE")],
    "module by name": [handler("", "return importlib.import_module(words[1]).add()"), ADD],
}
PROGRAMS = FOLLOWED | BY_STATEMENT | BY_MODULE
MODULES = ("jobs", "steps", "plugin")


@pytest.fixture
def handler_version_of(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    releases = itertools.count()

    def handler_version_of(texts, old="", new="", imports=("plugin",)):
        folder = tmp_path / str(next(releases))
        folder.mkdir()
        for name, text in itertools.zip_longest(MODULES, texts, fillvalue=""):
            (folder / f"{name}.py").write_text((IMPORTS + text + UNRELATED).replace(old, new))
        monkeypatch.setattr(sys, "path", [str(folder), *sys.path])
        try:
            jobs, *_ = map(importlib.import_module, ["jobs", *imports])
            worker = RedisWorker()
            worker.handler["run"] = jobs.run if "write_h" in texts[0] else [jobs.run, "we", 0, 0]
            return Functions({0: worker}).scan()["run"][0]
        finally:
            LOADED_EARLY.clear()
            for name in MODULES:
                sys.modules.pop(name, None)
            fingerprint.module_tree.cache_clear()
            fingerprint._constants.cache_clear()
            reach._globals_of.cache_clear()

    return handler_version_of


@pytest.mark.parametrize("style", sample(12, PROGRAMS))
def test_an_edit_counts_if_it_may_matter(handler_version_of, caplog, style):
    program = PROGRAMS[style]
    before = handler_version_of(program)
    assert ("handler 'run' gets code or values" in caplog.text) == (style not in FOLLOWED)
    assert not before.is_same(handler_version_of(program, "100", "200"))
    harmless = ("\n", "\r\n") if style in BY_MODULE else ("777", "888")
    assert before.is_same(handler_version_of(program, *harmless, imports=MODULES))


@pytest.mark.filterwarnings("error")
def test_a_module_without_a_file_or_a_loader_has_no_source(tmp_path, monkeypatch):
    module = ModuleType("vanished")
    module.__file__ = str(tmp_path / "vanished.py")
    monkeypatch.setitem(sys.modules, "vanished", module)
    # `inspect` looks for a missing file only if it has once cached its lines.
    monkeypatch.setitem(linecache.cache, module.__file__, (5, 0.0, ["pass\n"], module.__file__))
    assert modules.load("vanished", module.__file__).text == ""


# The lazy import runs `plugin`, which registers a function.
LAZY_REGISTRY = [
    handler("lazy from steps import STEPS", "return STEPS['add']()"),
    f"{REGISTRY}import plugin",
    f"from steps import step\n@step\n{ADD}",
]


@pytest.mark.parametrize(
    ("program", "source", "named_source"),
    [(FOLLOWED["class pattern"], 35311755, 2587482889), (LAZY_REGISTRY, 4142016166, 453660358)],
)
def test_an_edit_that_release_0_11_overlooked_counts_without_changing_its_fingerprints(
    handler_version_of, program, source, named_source
):
    before = handler_version_of(program, imports=())
    assert (before.source, before.named_source) == (source, named_source)
    assert before.is_same(before.with_full_source(0))
    assert not before.is_same(handler_version_of(program, "100", "200", imports=()))


def test_a_lazy_import_counts_like_another_whether_it_has_run_or_not(handler_version_of):
    program = FOLLOWED["lazy from"]
    eager = handler_version_of(program, "lazy ", "")
    assert handler_version_of(program) == eager
    assert handler_version_of([f"{program[0]}add()", ADD]) == eager


def test_a_stated_version_ends_the_warning_and_the_comparison(handler_version_of, caplog):
    program = [handler(f"{ADD}@raft.version(1)", "return globals()[words[1]]()")]
    assert handler_version_of(program).is_same(handler_version_of(program, "100", "200"))
    assert not caplog.text


def test_the_value_of_an_argument_does_not_count(handler_version_of, monkeypatch):
    program = [f"{FACTORY}run = make(os.environ.get('JOBS_FEE'))"]
    before = handler_version_of(program)
    monkeypatch.setenv("JOBS_FEE", "5")
    assert handler_version_of(program) == before


def test_all_files_count_for_a_handler_that_reaches_too_much(handler_version_of, monkeypatch):
    monkeypatch.setattr(dependencies, "PIECES_MAX", 1)
    program = FOLLOWED["inner import"]
    assert (
        handler_version_of(program)
        == handler_version_of(program)
        != handler_version_of(program, "777", "888")
    )


def test_the_order_of_changes_counts(handler_version_of):
    program = [handler("FEES = []\nFEES.append(1); FEES.append(2)", "return FEES[0]")]
    swapped = handler_version_of(program, "1); FEES.append(2", "2); FEES.append(1")
    assert not swapped.is_same(handler_version_of(program))


def plans(member, *fees):
    classes = [f"class {name}:\n {member} {fee}\n" for name, fee in zip("ABC", fees, strict=True)]
    return [handler("".join(classes), "return [A, B, C][words[1]]().fee")]


@pytest.mark.parametrize("member", ["fee =", "def fee(self): return"])
@pytest.mark.parametrize("fees", [(0, 50, 0), (50, 0, 50)], ids=["twin", "swap"])
def test_a_definition_that_takes_the_source_of_another_counts(handler_version_of, member, fees):
    before, after = (
        handler_version_of(plans(member, 0, 50, 50)),
        handler_version_of(plans(member, *fees)),
    )
    assert not before.is_same(after)
    assert before.without_names().is_same(after), "level 9 cannot tell them apart"


def test_equal_definitions_in_several_modules_all_count(handler_version_of):
    first = handler("import plugin, steps\nFEE = 0", "return FEE, steps.FEE, plugin.FEE")
    before = handler_version_of([first, "FEE = 50", "FEE = 50"])
    assert not before.is_same(handler_version_of([first, "FEE = 50", "FEE = 0"]))


def test_a_definition_may_move_to_another_module(handler_version_of):
    moved = handler_version_of([handler("from steps import add", "return add()"), ADD])
    assert moved.is_same(handler_version_of([handler(ADD, "return add()")]))


def test_a_node_may_import_one_more_module_with_the_same_call(handler_version_of):
    program = [f"{BANK}run = Bank(1).run", "from jobs import Bank\nBank(1).run"]
    assert handler_version_of(program).is_same(handler_version_of(program, imports=MODULES))


PORTABLE = r'''
from pathlib import Path
HEARTS = {"\U0001fa77": b"\xff", **{u"a": 1e100}}
class Post(Exception):
    """A docstring."""
    likes: int = 0
@raft.write_handler
@functools.lru_cache(1)
def run(node, post: raft.Key, heart: str = "\U0001fa77"):
    match [one for one in post] if False else post:
        case [1, *rest] | {"a": None, **rest}: return Path(rest[1:, ...])
    try:
        with node as a, node: return f"{post!r:>{a}} {{" "b" f"{heart=}{a:}{a:{a}.{a}f}" f""
    except (KeyError, Post) as error:
        return lambda *, a, b=HEARTS: error
'''


def test_a_fingerprint_is_the_same_on_every_python_and_in_every_release(handler_version_of):
    assert handler_version_of([PORTABLE]).source == 2450060213
    assert handler_version_of([PORTABLE]).named_source == 2883307842


def test_different_expressions_have_different_words():
    texts = [
        "0",
        "''",
        "None",
        "False",
        "0.0",
        "'0x0'",
        "f'{a}'",
        "f'{a!r}'",
        "f'{a:b}'",
        "f'{a}b'",
    ]
    texts += ["{**a, b: c}", "{b: a, **c}", "a[1:]", "a[:1]"]
    assert len({(*spell(ast.parse(f"x = {text}")),) for text in texts}) == len(texts)


@pytest.mark.parametrize(
    "top", ["class Mine(Node):\n fee = 100", "def main():\n n = Node('777')\n n.fee = 100"]
)
def test_a_member_of_the_node_counts_under_its_short_class_name(handler_version_of, top):
    program = [handler(f"from pyraft_fast import Node\n{top}", "return node.fee")]
    before, after = handler_version_of(program), handler_version_of(program, "100", "200")
    assert not before.is_same(after)
    assert before.is_same(handler_version_of(program, "777", "888"))
    assert before.source == after.source, "level 9 keeps the fingerprints of its release"
