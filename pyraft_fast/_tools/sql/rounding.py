"""Finds the casts that DuckDB adds to a query by itself, and that would round without a word.

It adds them where two values need one type:

    extra.weight > 1                                   the JSON number 1.1 becomes the integer 1
    price = '3.54'                                     if prices have one place, '3.54' becomes 3.5
    SELECT sum(price) UNION SELECT sum(price * rate)   38 digits are full, so 2.4025 becomes 2.40
"""

import json
import re
from typing import Any, Final

from pyraft_fast.errors import RaftException

WRITTEN_CAST: Final = re.compile(rb"::|(try_)?cast\b|\w+[\s\d(,)]*'", re.IGNORECASE)
EXACT_NUMBER: Final = re.compile(r"DECIMAL|\w*INT(EGER)?")
WHOLE_NUMBER: Final = re.compile(r"[-+]?\d+")
QUOTED_FRACTION: Final = re.compile(r"'\s*[-+]?(\d*\.\d+|[\d.]+[eE]-\d+)\s*'")

type Node = dict[str, Any]


def check_casts(plan: str, sources: list[str]) -> None:
    """Raise RaftException if a plan from `json_serialize_plan` has such a cast.

    `sources` are the query, and the statements that have created the views which it may use.
    """
    texts = [source.encode() for source in sources]

    def visit(node: Node) -> Node:
        # The plan of CREATE also has the casts as they were parsed, without types.
        if (
            node.get("type") == "OPERATOR_CAST"
            and "return_type" in node
            and not _is_written(node, texts)
        ):
            _check_cast(node["children"][0], node["return_type"])
        return node

    # A PIVOT that has to look up its columns has no plan yet.
    error = json.loads(plan, object_hook=visit).get("error_message", "")
    if "type MULTI" in error and (found := QUOTED_FRACTION.search(sources[0])):
        raise RaftException(
            f"DuckDB may round {found[0]} here: write a number without quotes, or list the columns "
            "of the PIVOT, as in ON state IN ('new', 'paid')"
        )


def _is_written(cast: Node, texts: list[bytes]) -> bool:
    """An added cast has the place of its operand in the text, or none."""
    at = cast.get("query_location")
    if at is None or at == cast["children"][0].get("query_location"):
        return False
    return any(WRITTEN_CAST.match(text, at) for text in texts)


def _check_cast(operand: Node, target: Node) -> None:
    source = operand.get("return_type") or operand["value"]["type"]
    constant = operand.get("value", {}).get("value")  # a decimal comes without its point
    # SUMMARIZE turns its counts into text and back.
    is_own_text = operand.get("type") == "OPERATOR_CAST" and not operand["query_location_length"]
    # JSON is text too. Whether '100' fits a decimal depends on the data, so we never let it try.
    if source["id"] == "VARCHAR" and not is_own_text and EXACT_NUMBER.fullmatch(target["id"]):
        if constant is None:
            raise RaftException(
                "DuckDB would round text or JSON to fit a number here: put the number in quotes to "
                "compare texts, or cast the text, as in (extra->>'weight')::DOUBLE"
            )
        if target["id"] == "DECIMAL" or not WHOLE_NUMBER.fullmatch(constant):
            raise RaftException(
                f"{constant!r:.100} is text, which DuckDB would round to fit a number here: "
                "write a number without quotes"
            )
    if source["id"] == target["id"] == "DECIMAL":
        places = _detail(source, "scale")
        lost = places - _detail(target, "scale")
        if lost > 0 and not (type(constant) is int and constant % 10**lost == 0):
            raise RaftException(
                f"DuckDB would round a decimal with {places} places to fit another: "
                f"cast the other, as in sum(price)::DECIMAL(38, {places})"
            )


def _detail(described: Node, name: str) -> Any:
    return (described.get("type_info") or {}).get(name, 0)
