"""Finds the casts that DuckDB adds to a query by itself, and that would round without a word.

It adds them where two values need one type:

    extra.weight > 1                                   the JSON number 1.1 becomes the integer 1
    SELECT sum(price) UNION SELECT sum(price * rate)   38 digits are full, so 2.4025 becomes 2.40
"""

import json
import re
from typing import Any, Final

from pyraft_fast.errors import RaftException

WRITTEN_CAST: Final = re.compile(rb"::|(try_)?cast\b", re.IGNORECASE)
EXACT_NUMBER: Final = re.compile(r"DECIMAL|\w*INT(EGER)?")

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

    json.loads(plan, object_hook=visit)


def _is_written(cast: Node, texts: list[bytes]) -> bool:
    """An added cast has the place of its operand in the text, or none."""
    at = cast.get("query_location")
    if at is None or at == cast["children"][0].get("query_location"):
        return False
    return any(WRITTEN_CAST.match(text, at) for text in texts)


def _check_cast(operand: Node, target: Node) -> None:
    source = operand.get("return_type") or operand["value"]["type"]
    if _detail(source, "alias") == "JSON" and EXACT_NUMBER.fullmatch(target["id"]):
        raise RaftException(
            "DuckDB would round a number in JSON here: cast it, as in (extra->>'weight')::DOUBLE"
        )
    if source["id"] == target["id"] == "DECIMAL":
        places = _detail(source, "scale")
        lost = places - _detail(target, "scale")
        constant = operand.get("value", {}).get("value")  # without its point
        if lost > 0 and not (type(constant) is int and constant % 10**lost == 0):
            raise RaftException(
                f"DuckDB would round a decimal with {places} places to fit another: "
                f"cast the other, as in sum(price)::DECIMAL(38, {places})"
            )


def _detail(described: Node, name: str) -> Any:
    return (described.get("type_info") or {}).get(name, 0)
