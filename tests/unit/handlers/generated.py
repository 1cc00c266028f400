"""Generates handlers that hold containers, loop over them and call commands on them.

A handler holds the value of `key` in `held`, and adds whatever it observes to `seen`. Words in
capitals are drawn anew at each use.
"""

import re
from textwrap import indent

LISTS, HASHES = ("list:1", "list:2", "list:3"), ("hash:1", "hash:2")
PLAIN_SCALARS = ("'a'", "'b'", "'é🙂' * 99", "7", "2.5", "True", "None")
TAGGED_SCALARS = (
    "Decimal('1.50')",
    "date(2027, 1, 2)",
    "datetime(2027, 1, 2, 3, 4, tzinfo=timezone.utc)",
    "UUID(int=N)",
    "10**30 + N",
)
WORDS = {
    "N": tuple("12345"),
    "TEXT": ("'a'", "'b'", "'c'", "'é🙂' * 99"),
    "END": ("'left'", "'right'"),
    "FIELD": tuple(f"'f{number}'" for number in range(12)),
    "LIST": tuple(map(repr, LISTS)),
    "HASH": tuple(map(repr, HASHES)),
    "SCALAR": PLAIN_SCALARS + TAGGED_SCALARS,
    "RECORD": ("{'id': N, 'log': [SCALAR]}", "{'log': [TEXT] * 9}", "{'log': [], N: (SCALAR,)}"),
    "VALUE": ("TEXT", "SCALAR", "RECORD"),
    "WORD": ("TEXT", "N", "RECORD"),
}
WAYS_TO_HOLD = (
    "held = node.data[key]",
    "held = node.data.get(key)",
    "held = node.data.setdefault(key, None)",
    "held = dict(node.data.items())[key]",
    "held = list(node.data.values())[list(node.data).index(key)]",
    "held = node.data.copy()[key]",
    "held = node.data[key] = node.data.pop(key)",
    "held = node.data[key] = node.data[key].copy()",
    "node.call('rename', key, 'away'); held = node.data['away']; node.call('rename', 'away', key)",
)
CROWD_OUT = "for n in range(20): node.data[f'crowd:{n}'] = [n]"
# A command removes a list that it has emptied, so only a list with elements is changed directly.
ON_LISTS = (
    "if held: held.append(VALUE)",
    "if held: held.insert(N, VALUE)",
    "if held: held += [VALUE, TEXT]",
    "if held: held[N * N % len(held)] = VALUE",
    "if held: seen.append(held.pop(N % len(held)))",
    "if held: seen.append(held.pop())",
    "del held[N:N]",
    "del held[:N]",
    "del held[N:]",
    "held.reverse()",
    "held.sort(key=ascii)",
    "seen.append([len(held), held[N:], TEXT in held, held.count(TEXT)])",
    "seen.append(node.data.get(key) is held)",
    "for one in held[:N]: isinstance(one, dict) and one['log'].append(SCALAR)",
    "seen.append(node.call('rpush', key, WORD))",
    "seen.append(node.call('lpush', key, WORD, WORD))",
    "seen.append(node.call('lpop', key))",
    "seen.append(node.call('rpop', key, N))",
    "seen.append(node.call('lmpop', 1, key, END, 'count', N))",
    "seen.append(node.call('lmove', key, LIST, END, END))",
    "seen.append(node.call('lmove', LIST, key, END, END))",
    "seen.append(node.call('ltrim', key, N - 1, -N))",
    "seen.append(node.call('lrem', key, 0, TEXT))",
    "seen.append(node.call('linsert', key, 'before', TEXT, WORD))",
    "seen.append(node.call('lrange', key, 0, -1))",
    "if held: node.call('lset', key, N * N % len(held), WORD)",
    "node.get_handler_func('rpush')(node, ['rpush', key, TEXT])",
    "node.get_handler_func('lpop')(node, ['lpop', key])",
    CROWD_OUT,
)
LOOPS = ("held", "held", "reversed(held)")
ON_HASHES = (
    "held[FIELD] = VALUE",
    "held.pop(FIELD, None)",
    "held['count'] = N",
    "for name in held: held[name] = N if name == 'count' else VALUE",
    "for name in held: name == 'count' or node.call('hset', key, name, WORD)",
    "for one in held.values(): isinstance(one, dict) and one['log'].append(SCALAR)",
    "seen.append(node.call('hincrby', key, 'count', N))",
    "seen.append(node.call('hset', key, FIELD, WORD))",
    "seen.append(node.call('hget', key, FIELD))",
    "seen.append(node.call('hdel', key, FIELD))",
    "node.call('copy', key, 'copy', 'replace')",
    "node.data.get('copy'); node.data['copy'] = SCALAR",
    CROWD_OUT,
)
ON_SETS = (
    "for one in held: seen.append(one); node.call('srem', key, one)",
    "for one in held: seen.append(one); int(one) % N or node.call('srem', key, one)",
    "for one in held: seen.append(one); int(one) % N or held.discard(one)",
)
# These leave one record in two places, and come last in a handler.
SHARING = (
    "node.data.setdefault(LIST, []).append(node.data['record'])",
    "node.data.setdefault('inbox', []).append(node.data['record']); "
    "node.call('lmove', 'inbox', LIST, 'right', END)",
    "node.data['away'] = node.data['record']; node.call('rename', 'away', 'copy')",
    "node.data[HASH][FIELD] = node.data['record']",
)
HEAD = """
from datetime import date, datetime, timezone
from decimal import Decimal
from uuid import UUID

def handler(node):
    seen = []
"""


def expand(rng, text):
    return re.sub(
        rf"\b({'|'.join(WORDS)})\b", lambda found: expand(rng, rng.choice(WORDS[found[0]])), text
    )


def draw_loop(rng):
    body = ["seen.append(item)"]
    if rng.random() < 0.3:
        body.append("if turn < len(held): held[turn] = str(turn)")
    for statement in rng.choices(ON_LISTS, k=2):
        body += ["if turn % N == 0:", f"    {statement}"]
    head = f"for turn, item in zip(range(1, 15), {rng.choice(LOOPS)}):\n"
    return head + indent("\n".join(body), "    ")


def draw_handler(rng):
    """The source of a module that has the function `handler(node)`."""
    key = rng.choice([*LISTS, *LISTS, *HASHES, "set"])
    lines = [f"key = {key!r}", rng.choice(WAYS_TO_HOLD)]
    if key == "set":
        lines += [rng.choice(ON_SETS), "seen.sort()"]
    elif key in HASHES:
        lines += [*rng.choices(ON_HASHES, k=4), "seen.append(held)"]
    else:
        steps = [*rng.choices(ON_LISTS, k=3), draw_loop(rng)]
        lines += [*rng.sample(steps, 3), "seen.append(held)"]

    lines += ["answer = ascii(seen)", "node.data.setdefault('record', {'log': []})['id'] = N"]
    if rng.random() < 0.2:
        lines.append(rng.choice(SHARING))
    return HEAD + indent(expand(rng, "\n".join([*lines, "return answer"])), "    ")


def draw_commands(rng, data):
    """What clients send between two handlers. Afterwards, all keys exist."""
    for key in LISTS:
        if key not in data or rng.random() < 0.3:
            yield "rpush", key, *rng.choices(["a", "b", "c", "é🙂" * 99], k=rng.randint(1, 25))
    for key in HASHES:
        if key not in data:
            yield "hset", key, "count", "0"
    yield "sadd", "set", *map(str, rng.sample(range(30), 3))
