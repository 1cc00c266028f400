"""Keeps a statement from rounding exact numbers, or from comparing them as text.

SQLite's operators cannot be replaced. So we follow the names of exact columns through a
statement's calls, parentheses and aliases, and refuse it if one of them reaches arithmetic.
A function's result has no collation in SQLite, so we give one to each that is a number in text.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from decimal import Decimal
from enum import IntEnum
from typing import Final

from pyraft_fast._tools.sql.numbers import ACCEPT_FLOATS, COLLATION, INTEGERS, FloatBudget
from pyraft_fast.errors import RaftException, printable

NUMBER: Final = re.compile(r"(?:\d[\d_]*\.?[\d_]*|\.\d[\d_]*)(?:[eE][-+]?\d{1,9})?(?!\w)", re.ASCII)
TOKEN: Final = re.compile(
    rf"""((?:\s|--[^\n]*|/\*.*?\*/)*+)
    ((?:'[^']*')+|(?:"[^"]*")+|`[^`]*`|\[[^]]*]|{NUMBER.pattern}|\w+|->>?|[<>=!|]+|.|\Z)""",
    re.VERBOSE | re.DOTALL,
)
CLOSERS: Final = {"(": ")", "case": "end"}
ARITHMETIC: Final = frozenset({"+", "-", "*", "/", "%", "&", "|", "<<", ">>", "~"})
COMPARISONS: Final = frozenset(
    {"=", "==", "!=", "<>", "<", "<=", ">", ">=", "is", "not", "in", "between", "like", "and", "||"}
)
CLAUSES: Final = frozenset({"with", "select", "from", "join", "on", "where", "by", "having"})
KEYWORDS: Final = CLAUSES | COMPARISONS | ARITHMETIC | {
    "", ",", ";", "all", "as", "asc", "collate", "desc", "distinct", "else", "end", "except",
    "exists", "group", "intersect", "limit", "materialized", "nulls", "or", "order", "then",
    "union", "using", "values", "when",
}  # fmt: skip
SUMMING: Final = frozenset({"sum", "avg", "round"})  # ours, which are right or fail
CHOOSING: Final = frozenset({
    "min", "max", "coalesce", "ifnull", "nullif", "if", "iif", "lag", "lead", "first_value",
    "last_value", "nth_value",
})  # fmt: skip
ROUNDING: Final = frozenset({"total", "mod", "pow", "power"})
ROUNDING_TEXT: Final = frozenset({"abs", "ceil", "ceiling", "floor", "trunc", "printf", "format"})
BY_VALUE: Final = ("CAST(/**/", f"/**/AS TEXT) COLLATE {COLLATION}")
ADVICE: Final = f"use decimal_add, decimal_sub or decimal_mul, or {ACCEPT_FLOATS}"


class Exact(IntEnum):
    """How a value holds a decimal or a large integer."""

    NO = 0
    NUMBER = 1
    TEXT = 2


@dataclass
class Term:
    """A token, or else a call, parenthesis or CASE, whose `parts` end with the closing token.

    The three `parts` of `data->>'path'` are in a term without text.
    """

    space: str
    text: str
    parts: list[Term] = field(default_factory=list)
    suffix: list[Term] = field(default_factory=list)  # a call's FILTER and OVER
    exact: Exact = Exact.NO
    is_by_value: bool = False

    @property
    def word(self) -> str:
        return self.text.lower()

    @property
    def name(self) -> str:
        return self.word.rstrip("( ").strip('"`[]')

    def __str__(self) -> str:
        text = "".join(map(str, (self.text, *self.parts, *self.suffix)))
        return self.space + (text.join(BY_VALUE) if self.is_by_value else text)


EDGE: Final = Term("", "")


def as_written(text: str) -> str:
    """Take our additions out of a column's name, which SQLite copies from the statement."""
    return text.replace(BY_VALUE[0], "").replace(BY_VALUE[1], "")


def names_in(statement: str) -> set[str]:
    """The words of a statement, in lower case and without quotes."""
    return {Term(*token).name for token in TOKEN.findall(statement)}


def made_exact(statement: str, names: dict[str, Exact]) -> str:
    """Return the statement to run, and add its aliases to `names`. Raises RaftException."""
    try:
        terms, known = _parse(iter(TOKEN.findall(statement)), None), None
        while known != names:  # an alias may be used before it is defined
            known = dict(names)
            _follow(terms, names)
        return "".join(map(str, terms))
    except RecursionError:
        raise RaftException("the statement is nested too deeply") from None


def _parse(tokens: Iterator[tuple[str, str]], closer: str | None) -> list[Term]:
    terms: list[Term] = []
    for token in tokens:
        term, last = Term(*token), terms[-1] if terms else EDGE
        if term.word in CLOSERS:
            term.parts = _parse(tokens, CLOSERS[term.word])
        is_open = bool(last.suffix) and last.suffix[-1].word in ("filter", "over")
        if is_open or (last.parts and term.word in ("filter", "over")):
            last.suffix.append(term)
        elif term.text == "(" and last.name.isidentifier() and _is_name(last):
            last.text, last.parts = f"{last.text}{term.space}(", term.parts
        elif last.text == "." and len(terms) > 1:  # a column after its table
            del terms[-1]
            terms.append(Term(f"{terms.pop()}{last}{term.space}", term.text, term.parts))
        elif last.text in ("->", "->>") and len(terms) > 1:  # like a call, it is one value
            terms[-2:] = [Term(terms[-2].space, "", [replace(terms[-2], space=""), last, term])]
        else:
            terms.append(term)
        if term.word == closer:
            break
    return terms


def _is_name(term: Term) -> bool:
    return not term.parts and term.word not in KEYWORDS


def _follow(terms: list[Term], names: dict[str, Exact]) -> Exact:
    """Check some terms, and return how exact the value is that they give."""
    result, clause, padded = Exact.NO, "", [EDGE, EDGE, *terms, EDGE]
    for earlier, before, term, after in zip(
        padded, padded[1:], padded[2:], padded[3:], strict=False
    ):
        clause = term.word if term.word in CLAUSES else clause
        source = earlier if before.word == "as" else before
        if source.exact and clause == "select" and _is_name(term):
            names[term.name] = max(source.exact, names.get(term.name, Exact.NO))
            continue
        term.exact = _exactness(term, names)
        if clause == "with" and before.word == "as" and term.exact:
            names |= {part.name: term.exact for part in earlier.parts[:-1] if _is_name(part)}
        if term.parts and (clause in ("with", "from", "join") or before.word in ("in", "exists")):
            term.exact = Exact.NO  # rows, and no single value
        term.is_by_value = bool(term.parts) and before.word != "as" and term.exact is Exact.TEXT

        is_negated = before.text == "-" and earlier.word in KEYWORDS and term.exact is Exact.NUMBER
        if term.exact and (
            after.text in ARITHMETIC or (before.text in ARITHMETIC and not is_negated)
        ):
            raise _refusal(term, f"arithmetic on {{}} could be rounded: {ADVICE}")
        if clause in ("", "select") and COMPARISONS.isdisjoint((before.word, after.word)):
            result = max(result, term.exact)
    return result


def _exactness(term: Term, names: dict[str, Exact]) -> Exact:
    if not term.parts:
        if NUMBER.fullmatch(term.text) and Exact.TEXT in names.values() and _is_long(term.text):
            raise _refusal(term, "{} would be rounded: put it in quotes")
        return names.get(term.name, Exact.NO) if _is_name(term) else Exact.NO

    inner, name = _follow(term.parts, names), term.name
    for part in term.suffix:
        _follow(part.parts, names)
    if name in ("decimal_add", "decimal_sub", "decimal_mul", "decimal_sum"):
        names.setdefault(name, Exact.TEXT)
        return Exact.TEXT
    if name == "cast":
        kind = "".join(part.word for part in term.parts[-2:-1])
        if inner is Exact.TEXT and kind not in ("real", "text"):
            raise _refusal(term, f"{{}} could be rounded: {ADVICE}")
        return Exact.NO if kind == "real" else inner
    if (inner and name in ROUNDING) or (inner is Exact.TEXT and name in ROUNDING_TEXT):
        raise _refusal(term, f"{{}} could be rounded: {ADVICE}")
    if name in ("json_extract", "jsonb_extract") or not term.text:
        return _extracted(term, names)
    if name in SUMMING:
        return min(inner, Exact.NUMBER)
    return inner if name in CHOOSING or name in ("", "case", "abs") else Exact.NO


def _extracted(term: Term, names: dict[str, Exact]) -> Exact:
    """In `names`, a field inside JSON has a dot in front."""
    *_, path = ("", *(part.word for part in term.parts if part.text.startswith("'")))
    exact = names.get("." + path.strip("'").rpartition(".")[2], Exact.NO)
    if any(part.text == "->" for part in term.parts):
        return exact and Exact.TEXT
    if exact is Exact.TEXT:
        raise _refusal(term, "{} could be rounded: use the operator ->, which gives exact text")
    return exact


def _is_long(number: str) -> bool:
    exact = Decimal(number)
    return not ((number.isdigit() and int(exact) in INTEGERS) or FloatBudget().takes([exact]))


def _refusal(term: Term, message: str) -> RaftException:
    return RaftException(printable(message.format(as_written(str(term)).strip()[:80])))
