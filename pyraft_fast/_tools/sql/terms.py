"""Splits a statement into nested terms, which can be wrapped in more SQL and joined again.

SQLite names a result's column by its text in the statement. So each of our additions has a comment
in it, by which `as_written` finds it.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from pyraft_fast._tools.sql.numbers import COLLATION, OPERATORS, Exact

NUMBER: Final = re.compile(r"(?:\d[\d_]*\.?[\d_]*|\.\d[\d_]*)(?:[eE][-+]?\d{1,9})?(?!\w)", re.ASCII)
TOKEN: Final = re.compile(
    rf"""((?:\s|--[^\n]*|/\*.*?\*/)*+)
    ([xX]?(?:'[^']*')+|(?:"[^"]*")+|`[^`]*`|\[[^]]*]|{NUMBER.pattern}|\w+|->>?|[<>=!|]+|.|\Z)""",
    re.VERBOSE | re.DOTALL,
)
CLOSERS: Final = {"(": ")", "case": "end"}
ARROWS: Final = ("->", "->>")
ARITHMETIC: Final = frozenset({"+", "-", "*", "/", "%", "&", "|", "<<", ">>", "~"})
COMPARISONS: Final = frozenset(
    {"=", "==", "!=", "<>", "<", "<=", ">", ">=", "is", "not", "in", "between", "like", "and", "||"}
)
CLAUSES: Final = frozenset({"with", "select", "from", "join", "on", "where", "by", "having"})
KEYWORDS: Final = CLAUSES | COMPARISONS | ARITHMETIC | {
    "", ",", ";", ")", "all", "as", "asc", "collate", "desc", "distinct", "else", "end", "except",
    "exists", "group", "intersect", "limit", "materialized", "nulls", "or", "order", "then",
    "union", "using", "values", "when",
}  # fmt: skip

BY_VALUE: Final = ("CAST(/**/", f'/**/AS TEXT) COLLATE "{COLLATION}"')
# Adding 0 turns text into a number, as the operator would.
CHECKED: Final = {
    sign: (f"{name}(/**/", f"/*{sign}*/+0,", "/**/+0)") for sign, name in OPERATORS.items()
}
GAP: Final = "/*_*/"  # between an addition and a keyword that has no space behind it
WRITTEN: Final = {
    **dict.fromkeys((GAP, *BY_VALUE), ""),
    **{text: "" for opening, _, closing in CHECKED.values() for text in (opening, closing)},
    **{comma: sign for sign, (_, comma, _) in CHECKED.items()},
}

# Formulas are found in a string with a letter for each term: `x` for a value, and `=` for a keyword
# that has no letter here. `a * b + 1 > 2` is "x*x+x=x".
ROLES: Final = {
    **dict.fromkeys(("+", "-"), "+"),
    **dict.fromkeys(("*", "/", "%"), "*"),
    **dict.fromkeys(("||", "collate"), "|"),
    **dict.fromkeys(("in", "exists"), "?"),  # `a IN (1) * 2` multiplies the result of IN
    **dict.fromkeys(("preceding", "following"), "!"),  # a window's frame takes no functions
    "~": "~",
}
FORMULA: Final = re.compile(r"(?<==)[+~]*x(?:[+*|][+~]*x)++(?![+*|!])")
LAST_OPERATOR: Final = re.compile(r".*x(\+)|.*x(\*)")  # which binds least


@dataclass
class Term:
    """A token, or else a call, parenthesis or CASE, whose `parts` end with the closing token.

    A term without text groups others, such as the three of `data->>'path'`.
    """

    space: str
    text: str
    parts: list[Term] = field(default_factory=list)
    suffix: list[Term] = field(default_factory=list)  # a call's FILTER and OVER
    table: str = ""  # in front of a column, with its dot
    exact: Exact = Exact.NO
    is_by_value: bool = False  # whether it is turned into text that compares as a number

    @property
    def word(self) -> str:
        return self.text.lower()

    @property
    def name(self) -> str:
        return self.word.rstrip("( ").strip('"`[]')

    @property
    def is_token_value(self) -> bool:
        """Whether it is a name or a literal."""
        return not self.parts and self.word not in KEYWORDS

    @property
    def is_extraction(self) -> bool:
        return not self.text and len(self.parts) == 3 and self.parts[1].text in ARROWS

    @property
    def is_value(self) -> bool:
        return bool(self.parts) or self.is_token_value

    def __str__(self) -> str:
        text = self.table + self.text + joined(self.parts) + "".join(map(str, self.suffix))
        return (self.space or GAP) + text.join(BY_VALUE) if self.is_by_value else self.space + text


EDGE: Final = Term("", "")


def names_in(statement: str) -> set[str]:
    """The words of a statement, in lower case and without quotes."""
    return {Term(*token).name for token in TOKEN.findall(statement)}


def parse(statement: str) -> list[Term]:
    """The outermost terms of a statement."""
    return _parse(iter(TOKEN.findall(statement)), None)


def _parse(tokens: Iterator[tuple[str, str]], closer: str | None) -> list[Term]:
    terms: list[Term] = []
    for token in tokens:
        term, last = Term(*token), terms[-1] if terms else EDGE
        if last.text == "." and len(terms) > 1:  # a column after its table
            del terms[-1]
            table = terms.pop()
            term.table = f"{table.table}{table.text}{last}{term.space}"
            terms.append(replace(term, space=table.space))
            continue
        if term.word in CLOSERS:
            term.parts = _parse(tokens, CLOSERS[term.word])
        is_open = bool(last.suffix) and last.suffix[-1].word in ("filter", "over")
        if is_open or (last.parts and term.word in ("filter", "over")):
            last.suffix.append(term)
        elif term.text == "(" and last.name.isidentifier() and last.is_token_value:
            last.text, last.parts = f"{last.text}{term.space}(", term.parts
        else:
            terms.append(term)
        if term.word == closer:
            break
    return _with_extractions(terms)


def grouped(terms: list[Term]) -> Term:
    """One term that stands for several."""
    first, *rest = terms
    return Term(first.space, "", [replace(first, space=""), *rest])


def _with_extractions(terms: list[Term]) -> list[Term]:
    """Make one value of each `data->>'path'`, as of a call."""
    result: list[Term] = []
    for term in terms:
        result.append(term)
        if len(result) > 2 and result[-2].text in ARROWS and term.is_value:
            result[-3:] = [grouped(result[-3:])]
    return result


def joined(terms: list[Term]) -> str:
    """The text of some terms, with our checked functions in place of `+`, `-` and `*`.

    SQLite's operators go on with floats when an integer exceeds 64 bits.
    """
    roles = "=" + "".join(ROLES.get(term.word, "x" if term.is_value else "=") for term in terms)
    texts = ["", *map(str, terms)]
    for formula in FORMULA.finditer(roles):
        _check_operators(texts, roles, *formula.span())
    return "".join(texts)


def _check_operators(texts: list[str], roles: str, start: int, end: int) -> None:
    if not (found := LAST_OPERATOR.match(roles, start, end)):
        return
    at = found.end() - 1
    _check_operators(texts, roles, start, at)
    _check_operators(texts, roles, at + 1, end)
    if (sign := texts[at][-1]) in CHECKED:
        opening, comma, closing = CHECKED[sign]
        space = TOKEN.findall(texts[start])[0][0]
        texts[start] = f"{space or GAP}{opening}{texts[start].removeprefix(space)}"
        texts[at] = texts[at][:-1] + comma
        texts[end - 1] += closing


def as_written(text: str) -> str:
    """Take our additions out of a column's name."""
    for addition, written in WRITTEN.items():
        text = text.replace(addition, written)
    return text
