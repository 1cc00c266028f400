"""The search tells which handlers may change a list with `heapq`."""

import pytest

from pyraft_fast._commands.sources.handlers import uses_heapq
from pyraft_fast.worker.redis_worker import RedisWorker
from tests.support.loading import imported, write_files

HELPERS = """
import heapq
from heapq import heappop as take
class Queue:
    def put(self, jobs): heapq.heappush(jobs, 1)
    def best(self, jobs): return heapq.nsmallest(1, jobs)
"""
RUN = "\ndef run(node, words): "
TYPED = "\n@raft.write_handler\ndef {}(node): "
USING = [
    f"import heapq{RUN}heapq.heappush(words, 1)",
    f"import heapq as hq{RUN}hq.heapify_max(words)",
    f"{RUN}import heapq; heapq.heappop(words)",
    f"from heapq import heappush as push{RUN}push(words, 1)",
    f"from heapq import *{RUN}heapreplace(words, 1)",
    f"lazy import heapq{RUN}heapq.heappop(words)",
    f"lazy from heapq import heappop{RUN}[*map(heappop, words)]",
    f"import heapq{RUN}getattr(heapq, words[1])(words)",
    f"import heapq\nSTEPS = {{'pop': heapq.heappop}}{RUN}STEPS[words[1]](words)",
    f"lazy from heap_helpers import take{RUN}take(words)",
    f"{RUN}import heap_helpers; heap_helpers.Queue().put(words)",
    "import heapq\ndef make(pop): return lambda node, words: pop(words)\nrun = make(heapq.heappop)",
    "import heapq\ndef go(pop, node, words): pop(words)\nrun = partial(go, heapq.heappop)",
    f"import heapq{TYPED.format('run')}heapq.heappop([])",
    f"import heapq{TYPED.format('old')}heapq.heappop([])\n"
    f"@raft.version(2, earlier={{1: old}}){TYPED.format('run')}pass",
    # These cannot be searched.
    "exec('def run(node, words): pass')",
    "run = eval('lambda node, words: 1', {})",
    f"import importlib{RUN}importlib.import_module(words[1]).go(words)",
]
OTHERS = [
    f"{RUN}words.append(1)",
    f"{TYPED.format('run')}pass",
    f"import heapq{RUN}return heapq.nlargest(2, words), heapq.merge(words)",
    f"import heapq\ndef unused(jobs): heapq.heappop(jobs){RUN}pass",
    f"from heap_helpers import Queue{RUN}Queue().best(words)",
    f"from queue import PriorityQueue{RUN}PriorityQueue().put(1)",
    f"def heappush(jobs): pass{RUN}heappush(words)",
    f"from contextlib import contextmanager\n@contextmanager\ndef no(): yield\n@no(){RUN}pass",
]


@pytest.mark.parametrize("kind", ["r", "we"])
@pytest.mark.parametrize("program", USING + OTHERS)
def test_only_a_handler_that_may_change_a_heap_counts(tmp_path, program, kind):
    text = f"from functools import partial\nfrom pyraft_fast import raft\n{program}\n"
    write_files(tmp_path, {"heap_jobs.py": text, "heap_helpers.py": HELPERS})
    with imported("heap_jobs", tmp_path) as jobs:
        worker = RedisWorker()
        worker.handler["run"] = jobs.run if "@raft" in program else [jobs.run, kind, 0, 0]
        assert uses_heapq(worker.table.resolve("run")) == (program in USING)


def test_a_built_in_command_does_not_count_under_any_name():
    worker = RedisWorker()
    worker.handler["fetch"] = worker.handler["get"]
    assert not uses_heapq(worker.table.resolve("fetch"))
    assert not uses_heapq(worker.table.resolve("get"))
