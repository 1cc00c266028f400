"""Draws the statements of a generated program."""

import random
import re
from collections.abc import Callable
from typing import Final

from tests.unit.machines.programs.kinds import IMMUTABLE, KEYED, RECORDS, Kind, value

# D and E stand for any dict or alias, and F and G for two fields. K is a key, V a new value and N a
# small number. I is the key of a row, R a new row, X an index, B a bound and Y a bool.
# `CHANGE(x)` changes the value x in place, and `EDIT(x)` a row.
#
# Items expire 8 s into a period of ten seconds, and the timer with key N runs 3 + N s into one. So
# the milliseconds that log entries take decide nothing.
ADDING: Final = """
out = F.setdefault(K, V)
m.log.append(V)
m.lists[K].append(V)
m.lists[K].insert(0, V)
out = m.rows.setdefault(I, R)
""".strip().splitlines()
REMOVING: Final = """
F.popitem()
F.clear()
F[K] = F.pop(K)
m.lists.clear()
m.rows.clear()
""".strip().splitlines()
DICTS: Final = """
D[K] = V
D.update({K: V, K: V, K: V})
out = D[K]
out = matched(D)
out = D.get(K), K in D, len(D), bool(D)
out = D.get(None), None in D
out = D.get(inexact(K))
del D[K]
out = D.pop(K, None)
out = D.popitem()
D[K] = E.pop(K)
D[K] = E[K]
D.clear()
alias = D
alias = D.copy()
alias = copy(D)
alias = deepcopy(D)
alias = D | E
alias = {K: V} | D
D |= {K: V}
D |= E
F = {K: V}
F = D | {K: V}
F = {key: one for key, one in D.items() if key != K}
alias, F = F, {}
F, G = G, F
F = D
m.all[N] = D
m.all[N][K] = V
CHANGE(m.all[N][K])
CHANGE(D[K])
CHANGE(first(F.values()))
view = D.values()
view = D.items()
view = D.keys()
out = [*view], len(view), [*reversed(view)]
out = D == E, D != {}, len(D.keys() & E.keys()), (K, V) in D.items(), V in D.values()
kept = [one for one in D.values()]
for one in kept: CHANGE(one)
for one in D.values(): CHANGE(one)
for one in reversed(D.values()): CHANGE(one)
for key, one in D.items(): CHANGE(E[key])
for key in F: F[key] = V
for key, one in F.items(): F[next(reversed(F))] = V; out = one
for key in list(D): del E[key]
out = next(iter(D.items()), None)
m.n[K] += 1
m.n += Counter([K, K])
m.n |= Counter([K, K])
m.n = m.n - Counter([K])
tally = m.n; m.n -= Counter([K]); out = tally.most_common()
out = m.lists.copy()[K]
CHANGE(m.lists[K][-1])
del m.lists[K][0]
m.log = m.log[1:]
m.log.reverse()
CHANGE(m.log[0])
F[K] = m.log.pop(0)
m.log += D.values()
""".strip().splitlines()
ROWS: Final = """
m.rows[I] = R
m.rows[I] = R
del m.rows[I]
m.rows = like(m.rows, {I: R, I: R}); out = pages(X, limit=1, reverse=Y)
m.rows[I], m.rows[I] = m.rows[I], m.rows[I]
EDIT(m.rows[I])
EDIT(first(m.rows.values()))
for row in X.values(low=B, high=B, limit=2): EDIT(row)
m.rows.expire(I, 8 + 10 * N)
m.rows.expire(first(m.rows), 8)
m.rows.expire(I, None)
m.rows.set(I, R, keep_expiry=Y)
""".strip().splitlines()
QUERIES: Final = """
out = X.keys(), X.count()
out = X.keys(low=B, high=B, reverse=Y), X.count(low=B, high=B)
out = X.items(low=B, limit=1 + N, reverse=Y)
out = X.get(B)
out = pages(X, low=B, limit=1 + N, reverse=Y)
out = pages(X, limit=1 + N, reverse=Y, where=lambda row: (f1_of(row) is None) == Y)
out = X.keys(high=B), X.get()
out = [str(X.sum(name, low=B, high=B)) for name in SUMS]
""".strip().splitlines()
TIMERS: Final = [
    *(f"m.timers.after({3 + key} + 10 * N, key='{key}').put(K, V)" for key in range(3)),
    "out = m.timers.cancel('N')",
]
CHANGES: Final = {  # x is the container, k a key and v a value
    "list": ["x.append(v)", "x.insert(0, v)", "x.pop(0)", "x.reverse()", "x[0] = v"],
    "deque": ["x.appendleft(v)", "x.pop()", "x.rotate()"],
    "set": ["x.add(k)", "x.discard(k)"],
    "dict": ["x[k] = v", "x.pop(k, None)", "x.popitem()"],
    "OrderedDict": ["x[k] = v", "x.move_to_end(first(x))", "x.popitem(last=False)"],
    "Counter": ["x[k] += 1", "x.subtract([k])"],
    "defaultdict": ["x[k].append(v)", "x[k]"],
}


class Statements:
    """Fills in the templates above. `words` draws what each of their capital letters stands for."""

    def __init__(
        self, rng: random.Random, item: Kind, row: Kind, words: dict[str, Callable[[], str]]
    ) -> None:
        self._rng, self._item, self._row, self._words = rng, item, row, words
        self.own = ""  # the field that only the running release has

    def fill(self, template: str) -> str:
        """One statement."""
        rng = self._rng
        fields = rng.sample(["m.a", "m.b"], 2)
        words = self._words | {
            "F": lambda: fields[0], "G": lambda: fields[1], "N": lambda: str(rng.randrange(3)),
            "V": lambda: self._value(self._item), "R": lambda: self._value(self._row),
            "Y": lambda: rng.choice(["True", "False"]),
        } | dict.fromkeys("DE", lambda: rng.choice([*fields, *fields, "alias"]))  # fmt: skip
        line = re.sub(r"\b[A-Z]\b", lambda found: words[found[0]](), template)
        if found := re.search(r"(CHANGE|EDIT)\((.*)\)$", line):
            kind = self._item if found[1] == "CHANGE" else self._row
            return line[: found.start()] + self._change(found[2], kind)
        return line

    def _value(self, kind: Kind, is_key: bool = False) -> str:
        return value(self._rng, kind, self.own, is_key)

    def _change(self, path: str, kind: Kind) -> str:
        """A statement that changes something in the value at `path`, or else just reads it."""
        rng, form = self._rng, kind.form
        inner = [(f"{path}[{at}]", part) for at, part in enumerate(kind.parts)]
        own: list[str] = []
        if form in RECORDS:
            access = "{}['f{}']" if form in KEYED else "{}.f{}"
            inner = [(access.format(path, at), part) for at, part in enumerate(kind.parts)]
            if form not in IMMUTABLE:
                own = [f"{at} = {self._value(part)}" for at, part in inner]
            elif form == "frozen":
                own = [
                    f"object.__setattr__({path}, 'f{at}', {self._value(part)})"
                    for at, part in enumerate(kind.parts)
                ]
            if form == "hooked":
                inner = [(f"{path}.lookup.get()[{at}]", part) for at, part in enumerate(kind.parts)]
        elif form == "union":
            records = [part for part in kind.parts if part.form in RECORDS.keys() - {*KEYED}]
            inner = [(f"only({path}, {part.text})", part) for part in records]
        elif form in ("dict", "OrderedDict", "aliased"):
            inner = [(f"first({path}.values())", kind.parts[1])]
        elif form not in ("list", "iterable", "deque", "tuple", "pair"):
            inner = []
        if form in CHANGES:
            words = {"x": path, "k": self._value(kind.parts[0], True)}
            words["v"] = self._value(kind.parts[-1])
            own = [
                re.sub(r"\b[xkv]\b", lambda found: words[found[0]], one) for one in CHANGES[form]
            ]
        inner = [(at, part) for at, part in inner if part.parts]
        if inner and (not own or rng.random() < 0.5):
            return self._change(*rng.choice(inner))
        return rng.choice(own) if own else f"out = {path}"
