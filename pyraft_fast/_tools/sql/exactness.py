"""Keeps a statement from rounding exact numbers, or from comparing them as text.

SQLite cannot tell a decimal from a float. So we follow the names of exact columns through a
statement's calls, parentheses and aliases, and refuse it if a decimal reaches arithmetic.
A number in text needs our collation, which neither a function's result nor an ordinary column has.
We give it to those that are such a number, or are compared with one.
"""

from collections.abc import Iterator
from decimal import Decimal
from itertools import groupby, pairwise
from typing import Final

from pyraft_fast._tools.sql.nested import NestedNumbers
from pyraft_fast._tools.sql.numbers import ACCEPT_FLOATS, ADVICE, INTEGERS, Exact, FloatBudget
from pyraft_fast._tools.sql.terms import (
    ARITHMETIC,
    CLAUSES,
    COMPARISONS,
    EDGE,
    KEYWORDS,
    NUMBER,
    Term,
    as_written,
    grouped,
    joined,
    parse,
)
from pyraft_fast.errors import RaftException, printable

SUMMING: Final = frozenset({"sum", "avg", "round"})  # ours, which are right or fail
COMPARING: Final = frozenset({"min", "max", "nullif"})
CHOOSING: Final = COMPARING | {
    "", "case", "abs", "coalesce", "ifnull", "if", "iif", "lag", "lead", "first_value",
    "last_value", "nth_value",
}  # fmt: skip
ROUNDING: Final = frozenset({"total", "mod", "pow", "power"})
ROUNDING_TEXT: Final = frozenset({"abs", "ceil", "ceiling", "floor", "trunc", "printf", "format"})
DECIMAL_FUNCTIONS: Final = frozenset({"decimal_add", "decimal_sub", "decimal_mul", "decimal_sum"})
WALKERS: Final = frozenset({"json_each", "jsonb_each", "json_tree", "jsonb_tree"})
WALKED: Final = ("value", "atom")  # the columns of those that hold the elements
RELATIONS: Final = (COMPARISONS - {"like", "||", "and"}) | {"distinct"}
COMPOUNDS: Final = frozenset({"union", "intersect", "except"})
LIST_ENDS: Final = CLAUSES | COMPOUNDS | {"group", "order", "limit", ")", ";", ""}
FLOATS: Final = (Exact.NUMBER, Exact.EITHER)
CONSTANTS: Final = frozenset({"null", "true", "false"})
BY_ARROW: Final = "use the operator ->, which gives exact text"


class Statement:
    """One statement. `names` says how exact each column is, and gains the statement's aliases."""

    def __init__(self, text: str, names: dict[str, Exact], nested: list[NestedNumbers]) -> None:
        self._text, self._names, self._nested = text, names, nested
        self._walked = Exact.NO  # the elements that `json_each` and its like yield

    def made_exact(self) -> str:
        """Return the statement to run. Raises RaftException."""
        try:
            terms, known = parse(self._text), None
            while known != (self._names, self._walked):  # a name may be used before it is defined
                known = dict(self._names), self._walked
                self._follow(terms)
            return joined(terms)
        except RecursionError:
            raise RaftException("the statement is nested too deeply") from None

    def _follow(self, terms: list[Term], has_json: bool = False) -> Exact:
        """Check some terms, and return how exact their value is. With `has_json`, it is JSON."""
        result, clause, padded = Exact.NO, "", [EDGE, EDGE, *terms, EDGE]
        for earlier, before, term, after in zip(
            padded, padded[1:], padded[2:], padded[3:], strict=False
        ):
            clause = term.word if term.word in CLAUSES else clause
            source = earlier if before.word == "as" else before
            if source.exact and clause == "select" and term.is_token_value:
                self._name(term.name, source.exact)
                continue
            if not (has_json and before is EDGE):
                self._check_walked(term, before)
            term.exact = self._exactness(term)
            if clause == "with" and before.word == "as":
                for part in filter(_is_name, earlier.parts):
                    self._name(part.name, term.exact)
            if term.parts and (clause in ("with", "from", "join") or before.word == "exists"):
                term.exact = Exact.NO  # rows, and no single value
            is_value = bool(term.parts) and before.word not in ("as", "in", "using")
            term.is_by_value = is_value and term.exact >= Exact.TEXT
            _check_arithmetic(earlier, before, term, after)
            if clause in ("", "select") and COMPARISONS.isdisjoint((before.word, after.word)):
                result = max(result, term.exact)

        _compare_by_value(terms)
        _check_compound(terms)
        self._check_join(terms)
        return result

    def _name(self, name: str, exact: Exact) -> None:
        if exact > self._names.get(name, Exact.NO):
            self._names[name] = exact

    def _exactness(self, term: Term) -> Exact:
        if not term.parts:
            has_text = max(self._names.values(), default=Exact.NO) >= Exact.TEXT
            if NUMBER.fullmatch(term.text) and has_text and _is_long(term.text):
                raise _refusal(term, "{} would be rounded: put it in quotes")
            return self._names.get(term.name, Exact.NO) if term.is_token_value else Exact.NO

        name = term.name
        inner = self._follow(term.parts, has_json=name.startswith("json") or term.is_extraction)
        for part in term.suffix:
            self._follow(part.parts)
        if name in DECIMAL_FUNCTIONS:
            self._name(name, Exact.TEXT)
            return Exact.TEXT
        if name in WALKERS:
            self._note_walk(term)
        if name in ("json_extract", "jsonb_extract") or term.is_extraction:
            return self._extracted(term)
        return _result_of(term, inner)

    def _extracted(self, term: Term) -> Exact:
        """The exactness of `data->>path` and its like."""
        path = _path_of(term)
        exact = max((numbers.at(path) for numbers in self._nested), default=Exact.NO)
        if term.is_extraction and term.parts[1].text == "->":
            return Exact.TEXT if exact else Exact.NO
        if exact >= Exact.TEXT:
            raise _refusal(term, f"{{}} could be rounded: {BY_ARROW}")
        return exact

    def _note_walk(self, call: Term) -> None:
        is_of_column = call.name.endswith("each") and len(call.parts) == 2
        column = call.parts[0].name if is_of_column else ""
        known = [numbers for numbers in self._nested if numbers.column == column]
        found = [one.outermost for one in known] or [one.at("") for one in self._nested]
        self._walked = max(self._walked, *found, Exact.NO)
        for name in WALKED:
            self._name(name, min(self._walked, Exact.NUMBER))

    def _check_walked(self, term: Term, before: Term) -> None:
        """`json_each` has made floats of long numbers before any function could see them."""
        is_all = term.text == "*" and before.word in ("select", "distinct", ",")
        if self._walked >= Exact.TEXT and (is_all or (term.name in WALKED and not term.parts)):
            advice = f"{BY_ARROW}, as in data->fullkey"
            raise _refusal(term, f"{{}} of json_each or json_tree could be rounded: {advice}")

    def _check_join(self, terms: list[Term]) -> None:
        if Exact.EITHER in self._names.values():
            for before, term in pairwise(terms):
                is_shared = before.word == "using" and any(
                    part.exact is Exact.EITHER for part in term.parts
                )
                if is_shared or before.word == "natural":
                    raise _refusal(before, "{} could compare rounded numbers: join with ON")


def _is_name(term: Term) -> bool:
    is_literal = term.word in CONSTANTS or term.text.endswith("'") or NUMBER.fullmatch(term.text)
    return term.is_token_value and not is_literal


def _path_of(extraction: Term) -> str:
    """The text behind an arrow, or else that of a call's last argument."""
    if extraction.is_extraction:
        return str(extraction.parts[2]).strip()
    arguments = _items(extraction.parts[:-1])
    return "".join(map(str, arguments[-1])).strip() if arguments else ""


def _result_of(call: Term, inner: Exact) -> Exact:
    """The exactness of what a function makes of its arguments."""
    name, is_text = call.name, inner >= Exact.TEXT
    if name == "cast":
        kind = "".join(part.word for part in call.parts[-2:-1])
        if is_text and kind not in ("real", "text"):
            raise _refusal(call, f"{{}} could be rounded: {ADVICE}")
        return Exact.NO if kind == "real" else inner
    if (inner and name in ROUNDING) or (is_text and name in ROUNDING_TEXT):
        raise _refusal(call, f"{{}} could be rounded: {ADVICE}")
    if is_text and name in COMPARING:  # any text is greater than any number
        _give_collation(call)
    if name == "sum" and inner is Exact.NUMBER:  # only a sum of true floats may be rounded
        _give_collation(call)
    if name in SUMMING:
        return min(inner, Exact.NUMBER)
    return inner if name in CHOOSING else Exact.NO


def _give_collation(call: Term) -> None:
    """Make each argument of a call a number in text."""
    parts: list[Term] = []
    for is_argument, terms in groupby(call.parts, lambda t: t.word not in (",", ")", "distinct")):
        group = [*terms]
        parts += [grouped(group)] if is_argument and len(group) > 1 else group
        parts[-1].is_by_value = is_argument
    call.parts = parts


def _check_arithmetic(earlier: Term, before: Term, term: Term, after: Term) -> None:
    """Integers pass, since their operators are checked while the statement runs."""
    is_negated = before.text == "-" and earlier.word in KEYWORDS and term.exact is Exact.NUMBER
    is_operand = after.text in ARITHMETIC or (before.text in ARITHMETIC and not is_negated)
    if is_operand and term.exact >= Exact.NUMBER:
        raise _refusal(term, f"arithmetic on {{}} could be rounded: {ADVICE}")


def _compare_by_value(terms: list[Term]) -> None:
    """SQLite would round a number in text to compare it with a column of numbers."""
    padded = [EDGE, *terms, EDGE]
    for places in _compared(padded):
        operands = [padded[at] for at in places]
        if all(term.exact < Exact.TEXT for term in operands):
            continue
        for at, term in zip(places, operands, strict=True):
            before, after = padded[at - 1].word, padded[at + 1].word
            if before == "in":
                if term.parts and term.parts[0].word == "select" and term.exact in FLOATS:
                    advice = f"select decimal_add(..., 0), or {ACCEPT_FLOATS}"
                    raise _refusal(term, f"IN {{}} could compare rounded numbers: {advice}")
            elif term.exact is not Exact.TEXT and ARITHMETIC.isdisjoint((before, after)):
                term.is_by_value |= bool(term.parts) or _is_name(term)


def _compared(terms: list[Term]) -> Iterator[list[int]]:
    """Yield the places of the values that each comparison has on its sides."""
    start = 0
    for is_relation, group in groupby(terms, _is_relation):
        words = [term.word for term in group]
        left, right = start - 1, start + len(words)
        start = right
        if is_relation and terms[left].is_value:
            right += words[-1] == "distinct"  # as in IS DISTINCT FROM
            ends = (at + 1 for at in range(right, len(terms)) if terms[at].word == "and")
            places = [left, right, *([next(ends, 0)] if "between" in words else [])]
            yield [at for at in places if at < len(terms) and terms[at].is_value]
    cases = [at + 1 for at, term in enumerate(terms) if term.word == "when"]
    if cases and terms[1].is_value:  # as in CASE x WHEN y
        yield [1, *cases]


def _is_relation(term: Term) -> bool:
    return term.word in RELATIONS


def _check_compound(terms: list[Term]) -> None:
    """The rows of UNION and its like would have all numbers before all numbers in text."""
    if COMPOUNDS.isdisjoint(term.word for term in terms):
        return
    lists: list[list[Term]] = []
    is_listing = False
    for term in terms:
        if term.word == "select":
            lists.append([])
        if term.word in LIST_ENDS and not term.parts:
            is_listing = term.word == "select"
        if is_listing and term.word not in ("select", "distinct", "all"):
            lists[-1].append(term)
    for column in zip(*map(_items, lists), strict=False):
        plain = [item[0] for item in column if all(t.exact is not Exact.TEXT for t in item)]
        numbers = [term for term in plain if term.word != "null" and not term.text.endswith("'")]
        if numbers and any(term.exact >= Exact.TEXT for item in column for term in item):
            advice = "make it such text too, with decimal_add(..., 0)"
            raise _refusal(numbers[0], f"{{}} would be sorted among numbers in text: {advice}")


def _items(terms: list[Term]) -> list[list[Term]]:
    """Split terms at their commas."""
    groups = groupby(terms, lambda term: term.text == ",")
    return [[*group] for is_comma, group in groups if not is_comma]


def _is_long(number: str) -> bool:
    exact = Decimal(number)
    return not ((number.isdigit() and int(exact) in INTEGERS) or FloatBudget().takes([exact]))


def _refusal(term: Term, message: str) -> RaftException:
    return RaftException(printable(message.format(as_written(str(term)).strip()[:80])))
