"""Formats the result of `pyraft-fast replay` for the terminal.

The report has a summary, examples for each command name, and a list of what was not compared. That
list keeps "Nothing differs" from promising more than the files could show.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from pyraft_fast._tools.replay.comparison import KEYS_MAX, CommandDifferences, Verdict

NAMES_SHOWN: Final = 20
BREAKS_RULES: Final = (
    "differs from run to run: a handler has to take the time and random numbers from the node, and "
    "must not depend on the order of a set"
)


def lines(verdict: Verdict, warnings: Sequence[str]) -> Iterator[str]:
    """The report; `warnings` are about files that could not be used."""
    summary, program, before = verdict.summary, verdict.program, verdict.before
    last, commands = summary["index"], _count(summary["commands"], "command")
    entries = f"entries {verdict.start.index + 1} to {last} ({commands})"
    way = f"with {before} and with {program}" if before else f"with {program}, up to a snapshot"
    yield f"{_outcome(verdict)}: {entries} were run {way}."

    for name, count in summary["missing"].items():
        yield (
            f"{program} has no handler {name!r} when it starts its node, and the log needs it "
            f"{_count(count, 'time')}: a node gets its data from others then, or stops."
        )
    if verdict.unknown:
        yield f"{before} has no handler {', '.join(verdict.unknown)}: is it the original?"
    if summary["changed"]:
        yield f"Code that changed since the log was written: {', '.join(summary['changed'])}."
    for index in summary["repairs"]:
        yield f"Entry {index} is a repair: the nodes went on with data that a replay may not give."
    if summary["failures"] and not before:
        failures = ", ".join(f"{name} ({count:,})" for name, count in summary["failures"].items())
        yield f"Handlers raised exceptions, as they may have done then: {failures}."

    yield from _rows(verdict.commands, _runs_line)
    if verdict.commands and verdict.keys:
        yield ""
        yield "Other keys differ in the end, too:"
    yield from _rows(verdict.keys, _keys_line)
    if verdict.keys_total > KEYS_MAX:
        yield f"Of {verdict.keys_total:,} keys that differ, {KEYS_MAX:,} were traced."

    left_out = [*_left_out(verdict), *warnings]
    if left_out:
        yield ""
        yield "Not compared:"
        yield from (f"  - {text}" for text in left_out)


def _left_out(verdict: Verdict) -> Iterator[str]:
    """Yield each thing that the replay could not compare, with the reason."""
    summary = verdict.summary
    if verdict.start.index:
        yield f"entries 1 to {verdict.start.index}: the files no longer hold all of them"
    if not verdict.before:
        yield "answers, and what was overwritten later: not in any file; --before compares them"
    if summary["has_results"]:
        yield "writes of machines: the log holds their results, so their code did not run"
    for name in summary["superseded"]:
        yield f"the new version of {name}: logged commands run with the version that they had"
    if summary["goes_on"]:
        yield f"entries after {summary['index']}: no snapshot holds them yet; --before runs them"
    if summary["read_error"]:
        yield f"everything after entry {summary['index']}: {summary['read_error']}"


def _outcome(verdict: Verdict) -> str:
    if not verdict.differs:
        return "Nothing differs"
    count = sum(row.count for row in verdict.commands.values())
    if count:
        return f"{_count(count, 'command')} would do something else"
    if verdict.keys_total:
        return f"{_count(verdict.keys_total, 'key')} would have a different value"
    return "Some commands cannot be run"


def _count(number: int, what: str) -> str:
    return f"{number:,} {what}{'s' * (number != 1)}"


def _runs_line(name: str, row: CommandDifferences) -> str:
    return f"{name}: {row.count:,} of {row.total:,} do something else"


def _keys_line(name: str, row: CommandDifferences) -> str:
    if not name:
        return f"no command that ran wrote {row.count:,} of the keys"
    return f"{name} wrote {row.count:,} of the keys last"


def _rows(
    rows: Mapping[str, CommandDifferences], title: Callable[[str, CommandDifferences], str]
) -> Iterator[str]:
    """Yield a title and examples for each command name, beginning with the most differences."""
    ordered = sorted(rows.items(), key=lambda row: -row[1].count)
    for name, row in ordered[:NAMES_SHOWN]:
        yield ""
        yield title(name, row)
        for example in row.examples:
            if example.index:  # 0 if no command is known to have written the key
                yield f"  entry {example.index}: {example.command}"
            for what, old, new in example.changes:
                yield f"    {what}: {old} -> {new}"

            # The log is replayed once to find differences, and again to collect examples. If the
            # second replay shows none here, the handler is not deterministic.
            if not example.changes:
                yield f"    {BREAKS_RULES}"
    if len(ordered) > NAMES_SHOWN:
        yield ""
        yield "and: " + ", ".join(name for name, _ in ordered[NAMES_SHOWN:])
