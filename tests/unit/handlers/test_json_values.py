"""Whatever `json.loads` returns is stored or refused, and never stops snapshots."""

import json
import sys
from contextlib import suppress

import pytest

from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast._store.codes import TAGGED, freeze, thaw
from pyraft_fast.errors import CommandError, RaftException, StorageError
from tests.support.samples import sample
from tests.unit.handlers.running import NOT_COMPARED, running

pytestmark = NOT_COMPARED

TEXTS = [r'"so good \ud83d"', r'"\udcc3\udca9"', r'"\ude00\ud83d \\ud83d é"']
DOCUMENTS = {
    **{f"text {at}": f'{{"text": {text}, {text}: [{text}]}}' for at, text in enumerate(TEXTS)},
    "bare text": TEXTS[0],
    "not a number": "[NaN, Infinity, 1e999]",
}
TOO_LARGE = {
    "long int": f"[{'9' * 4300}]",
    "lists": "[" * 150 + "]" * 150,
    "dicts": '{"a":' * 700 + TEXTS[0] + "}" * 700,
}
PLACES = [
    "data['new'] = parsed",
    "data['small']['post'] = parsed",
    "data['large']['post'] = parsed",
    "data['list'].append(parsed)",
    "data['expiring']['post'] = parsed",
    "data['large']['a'] = data['large']['b'] = parsed",
    "node.call('rpush', 'list', parsed)",
    "node.call('hset', 'small', 'post', parsed)",
    "data['set'].add(parsed)",
    "data['zset'].add(parsed, 1.0)",
]
FILL = """
data['small'], data['large'] = {'a': '1'}, {str(n): [n] for n in range(3000)}
for words in 'rpush list a', 'sadd set a', 'zadd zset 1 a', 'hsetex expiring ex 999 fields 1 a 1':
    node.call(*words.split())
"""


def outline(value):
    """A flat description, since `==` and `repr` would recurse."""
    found, stack = [], [value]
    while stack:
        part = stack.pop()
        if isinstance(part, dict):
            stack += [*part, *part.values()]
        elif not isinstance(part, (str, int, float)):
            stack += part
        if isinstance(part, (str, float)):
            found.append(ascii(part))
        else:
            found.append(hex(part) if isinstance(part, int) else len(part))
    return found


@pytest.mark.parametrize("document", sample(2, DOCUMENTS.values()), ids=DOCUMENTS)
def test_snapshots_go_on_and_restore_what_was_kept(document):
    with running(json=json, outline=outline) as cluster:
        cluster.write(FILL)
        for place in PLACES:
            with suppress(RaftException):
                cluster.write(
                    f"parsed = json.loads(words[2]); node.call('incr', 'n'); {place}", document
                )
        cluster.pass_time(5)  # for the full checks
        before = cluster.get("outline(dict(data))")
        cluster.restart()
        assert cluster.get("outline(dict(data))") == before
        assert cluster.get("len(outline(data['large']['post']))") == len(
            outline(json.loads(document))
        )
        assert not cluster.node.store.databases.full_checks.faults


@pytest.mark.parametrize("document", sample(1, TOO_LARGE.values()), ids=TOO_LARGE)
def test_what_is_too_large_is_refused_and_changes_nothing(document):
    with running(json=json, outline=outline) as cluster:
        cluster.write(FILL)
        before = cluster.get("outline(dict(data))")
        for place in PLACES:
            with pytest.raises(RaftException):
                cluster.write(
                    f"parsed = json.loads(words[2]); node.call('incr', 'n'); {place}", document
                )
        cluster.restart()
        assert cluster.get("outline(dict(data))") == before


@pytest.mark.parametrize("text", TEXTS)
@pytest.mark.parametrize("place", ["data['new'] = {'a': parsed}", "data['new']['a'] = parsed"])
def test_any_text_is_kept_even_if_the_write_could_be_undone(text, place):
    with running(parsed=json.loads(text)) as cluster:
        cluster.write("data['new'] = {}")
        cluster.write(place)
        cluster.restart()
        assert cluster.get("data['new']['a'] == parsed")


def test_commands_see_half_an_emoji_as_the_replacement_character():
    with running(parsed="a\ud83d") as cluster:
        cluster.write("data['h'] = {'f': parsed}")
        assert cluster.command("hstrlen", "h", "f") == 4
        assert cluster.command("eval", "return redis.call('hget', 'h', 'f')", 0) == "a\ufffd"
        cluster.write("node.call('restore', 'copy', 0, node.call('dump', 'h'))")
        assert cluster.command("hlen", "copy") == 1


def test_the_depth_of_a_value_is_not_bounded_by_recursion():
    value = []
    for _ in range(50 * sys.getrecursionlimit()):
        value = [{"a": value}]
    assert outline(thaw(*freeze(value))) == outline(value)


def test_a_value_that_contains_itself_still_has_no_form():
    value = [[]]
    value[0].append(value)
    with pytest.raises(CommandError, match="nested"):
        freeze(value)


def test_level_10_neither_writes_nor_reads_the_new_forms():
    code, plain = freeze(["\ud83d"])
    begin_entry(10)
    try:
        assert code == TAGGED != freeze(["\ud83d"])[0]
        with pytest.raises(StorageError, match="unknown tag"):
            thaw(code, plain)
        with pytest.raises(CommandError, match="nested"):
            freeze(json.loads(TOO_LARGE["lists"]))
    finally:
        end_entry()
