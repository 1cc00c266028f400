"""Turns a failing program into a short script that fails in the same way."""

from collections.abc import Callable
from functools import partial
from pprint import pformat
from typing import Any

from tests.unit.machines.programs.player import Step, play


def failure(source: str, steps: list[Step]) -> Exception | None:
    """The exception with which a program fails."""
    try:
        play(source, steps)
    except Exception as error:
        return error
    return None


def _fewest(items: list[Any], fails: Callable[[list[Any]], bool]) -> list[Any]:
    """Leave out halves, then quarters and so on, wherever the rest still fails."""
    size = len(items)
    while size > 1:
        size = (size + 1) // 2
        for at in reversed(range(0, len(items), size)):
            if (rest := items[:at] + items[at + size :]) and fails(rest):
                items = rest
    return items


def _fits(steps: list[Step]) -> bool:
    """Whether only release 2 uses the field that it adds."""
    release = 1
    for step in steps:
        release = step[1] if step[0] == "release" else release
        if release == 1 and "added" in repr(step):
            return False
    return True


def script(source: str, steps: list[Step], error: Exception) -> str:
    """Leave out steps and statements for as long as the same class of error remains."""

    def fails(shorter: list[Step]) -> bool:
        nonlocal error, steps
        found = failure(source, shorter) if _fits(shorter) else None
        if found is None or type(found) is not type(error):
            return False
        error, steps = found, shorter
        return True

    def fails_with_parts(at: int, parts: list[Any]) -> bool:
        return fails([*steps[:at], (steps[at][0], *parts), *steps[at + 1 :]])

    def fails_with_lines(at: int, place: int, lines: list[str]) -> bool:
        return fails_with_parts(at, [*steps[at][1:place], lines, *steps[at][place + 1 :]])

    _fewest(steps, fails)
    for at in range(len(steps)):
        if steps[at][0] in ("write", "read", "meddle"):
            _fewest([*steps[at][1:]], partial(fails_with_parts, at))
            for place in range(1, len(steps[at])):
                _fewest(steps[at][place], partial(fails_with_lines, at, place))
    said = f"{type(error).__name__}: {error}"[:1500].replace("\n", "\n# ")
    return (
        f"# {said}\nfrom tests.unit.machines.programs.player import play\n\n"
        f'play(r"""\n{source}""", {pformat(steps, width=200)})\n'
    )
