"""Chooses which replays of the log to compare, and collects the differences.

Only two things record what the log originally did: later snapshots, and the original program. So
there are two methods. One replays from an older state to the newest snapshot and compares the data.
The other replays through both programs and compares each command's reply and changes.

A log may have millions of commands, so a first pass compares only checksums. If any differ, a
second pass in fresh processes replays the log again, and collects the values for a few examples.
A *run* is one execution of a command. Runs are numbered from 0 in log order, alike in both passes.
The commands that nodes log for themselves do not count.

`ask` sends a query to a program's process, and `value` or `blocks` reads the answer. The first
three queries replay the log from a starting point up to an index:

    run         returns a summary: the last `index` applied, how many `commands` ran, those that are
                `missing` from the program, and the `read_error` if the log ended early
    checksums   returns blocks with three numbers for each run, and then the summary and the count
                of runs for each command name
    trace       also takes the numbers of runs and a list of keys. It returns the details of those
                runs, and the last writer of each key
    state       returns blocks with a checksum for every key, after a replay
"""

import sys
from array import array
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from pyraft_fast._storage.parts import hashable
from pyraft_fast._tools.replay.differences import (
    UNCHANGED,
    Held,
    PlainBytes,
    ValueChange,
    answers_apart,
    held_in,
    keys_apart,
)
from pyraft_fast._tools.replay.history import NodeHistory, StartingPoint
from pyraft_fast._tools.replay.player import ReplaySummary
from pyraft_fast._tools.replay.program import ReplayProgram
from pyraft_fast._tools.replay.states import blocks, differing, snapshot_checksums
from pyraft_fast.errors import ConfigError

EXAMPLES: Final = 3  # per command name
KEYS_MAX: Final = 10_000  # differing keys that are traced
NUMBERS_PER_RUN: Final = 3  # of 8 bytes each, for the command's name, reply and changes
COPY_ADVICE: Final = (
    "copy the folder of a node while it runs, and replay that: it has the commands since the "
    "newest snapshot"
)
# Fetches the encoded value and the deadline of each of some keys.
type Values = Callable[[list[Any]], list[Held]]


class LastWriter(NamedTuple):
    """A row of `Trace.writers`: a key, and the command that probably wrote it last."""

    key: Any
    name: str  # of the command, or "" if none is known
    entry_index: int
    command: str  # with its arguments


class Example(NamedTuple):
    """One run of a command, with its log index."""

    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls
    command: str
    changes: list[ValueChange]


@dataclass(slots=True)
class CommandDifferences:
    """The differences for one command name.

    In `Verdict.commands`, `count` of its `total` runs differ. In `Verdict.keys`, it was the last to
    write `count` of the differing keys, and `total` is 0.
    """

    count: int = 0
    total: int = 0
    examples: list[Example] = field(default_factory=list)


@dataclass(slots=True)
class Verdict:
    """The result. `start` is where the replay began, and `summary` is the player's summary.

    `before` names the original program, or is empty if a snapshot was compared. `unknown` lists the
    commands that the original program lacks. `commands` and `keys` are grouped by command name.
    """

    program: str
    start: StartingPoint
    summary: ReplaySummary
    before: str = ""
    unknown: list[str] = field(default_factory=list)
    commands: dict[str, CommandDifferences] = field(default_factory=dict)  # with a different effect
    # Final differences, by last writer.
    keys: dict[str, CommandDifferences] = field(default_factory=dict)
    keys_total: int = 0  # how many keys differ in the end, including those beyond KEYS_MAX

    @property
    def differs(self) -> bool:
        return bool(self.commands or self.keys_total or self.summary["missing"])


def with_snapshot(history: NodeHistory, program: str) -> Verdict:
    """Run the log up to the newest snapshot and compare the data with what that holds.

    Raises ConfigError if the necessary files are missing.
    """
    target, start = _choose_span(history)
    with ReplayProgram(program, history) as player:
        player.ask("run", start, target.index)
        verdict = Verdict(player.name, start, player.value())
        if verdict.summary["index"] < target.index:
            raise ConfigError(
                f"the log ends at entry {verdict.summary['index']}, before the snapshot of entry "
                f"{target.index}: {verdict.summary['read_error']}"
            )
        _check_ran(verdict)
        player.ask("state")
        keys = differing(blocks(snapshot_checksums(target.path)), player.blocks())
    verdict.keys_total = len(keys)

    if keys:
        with ReplayProgram(program, history) as player:
            player.ask("trace", start, target.index, [], keys[:KEYS_MAX])
            _, rows = player.value()
            writers = [LastWriter(*row) for row in rows]
            verdict.keys = _by_writer(
                writers, lambda some: held_in(target.path, some), player.held, player.plain_bytes()
            )
    return verdict


def _choose_span(history: NodeHistory) -> tuple[StartingPoint, StartingPoint]:
    """The newest snapshot, and the oldest state from which the log leads there."""
    advice = "compare with the original program (--before)"
    if not history.snapshots:
        raise ConfigError(
            f"there is no snapshot yet to compare with: {advice}, or have the node write one "
            "(RAFT SNAPSHOT)"
        )
    target = history.snapshots[-1]
    for start in history.starting_points():
        if start.index < target.index:
            return target, start
    raise ConfigError(
        f"the log no longer leads from an older state to the snapshot of entry {target.index}, so "
        f"there is nothing to compare with: {advice}"
    )


def with_program(history: NodeHistory, before: str, after: str) -> Verdict:
    """Run the log through both programs and compare all that their commands do.

    Raises ConfigError if the necessary files are missing.
    """
    start = next(iter(history.starting_points()), None)
    if start is None:
        raise ConfigError(f"the log does not continue from any available snapshot: {COPY_ADVICE}")

    # The first pass finds the runs that differ, and the keys that differ in the end.
    with _both(history, before, after) as (old, new):
        _ask(old, new, "checksums", start, sys.maxsize)
        runs = _differing_runs(old.blocks(), new.blocks())
        old_summary, _ = old.value()
        summary, counts = new.value()
        verdict = Verdict(new.name, start, summary, old.name, list(old_summary["missing"]))
        _check_ran(verdict)
        _ask(old, new, "state")
        keys = differing(old.blocks(), new.blocks())
    verdict.keys_total = len(keys)
    if not (runs or keys):
        return verdict

    # The second pass collects examples of both.
    with _both(history, before, after) as (old, new):
        wanted = [number for run in runs.values() for number in run.numbers]
        _ask(old, new, "trace", start, sys.maxsize, wanted, keys[:KEYS_MAX])
        old_runs, old_writers = old.value()
        new_runs, new_writers = new.value()
        plain = new.plain_bytes()

        names = list(counts)  # in the order of their numbers
        for name_number, run in runs.items():
            name = names[name_number]
            examples = [_example(old_runs[at], new_runs[at], plain) for at in run.numbers]
            verdict.commands[name] = CommandDifferences(run.count, counts[name], examples)

        # Blame a key on its last writer in the old program, or else on that in the new one.
        # Leave it out if that command is reported already.
        both = zip(
            map(LastWriter._make, old_writers), map(LastWriter._make, new_writers), strict=True
        )
        writers = (then if then.name else now for then, now in both)
        others = [writer for writer in writers if writer.name not in verdict.commands]
        verdict.keys = _by_writer(others, old.held, new.held, plain)
    return verdict


def _check_ran(verdict: Verdict) -> None:
    if verdict.summary["commands"]:
        return
    if verdict.summary["goes_on"]:  # the log has entries after the snapshot
        raise ConfigError(
            "the newest snapshot is older than all commands in the log: compare with the original "
            "program (--before), or have the node write a snapshot (RAFT SNAPSHOT)"
        )
    raise ConfigError(
        f"there is no command in the log after entry {verdict.start.index}, where the replay "
        f"starts: {COPY_ADVICE}"
    )


@contextmanager
def _both(
    history: NodeHistory, before: str, after: str
) -> Iterator[tuple[ReplayProgram, ReplayProgram]]:
    with ReplayProgram(before, history) as old, ReplayProgram(after, history) as new:
        yield old, new


def _ask(old: ReplayProgram, new: ReplayProgram, name: str, *fields: Any) -> None:
    for player in (old, new):
        player.ask(name, *fields)


@dataclass(slots=True)
class _Runs:
    """Runs of one command that differ: how many, and the numbers of the first ones."""

    count: int = 0
    numbers: list[int] = field(default_factory=list)


def _differing_runs(before: Iterable[bytes], after: Iterable[bytes]) -> dict[int, _Runs]:
    """Compare two programs' blocks of checksums, and group the differing runs by command name.

    The result's keys are numbers for the names, given in order of first appearance. Both programs
    replay the same commands, even those that one lacks, so their numbers and blocks line up.
    """
    found: dict[int, _Runs] = {}
    number = 0
    for first, other in zip(before, after, strict=True):
        if first != other:
            old, new = array("Q", first), array("Q", other)
            for at in range(0, len(old), NUMBERS_PER_RUN):
                if old[at : at + NUMBERS_PER_RUN] != new[at : at + NUMBERS_PER_RUN]:
                    runs = found.setdefault(old[at], _Runs())
                    runs.count += 1
                    if len(runs.numbers) < EXAMPLES:
                        runs.numbers.append(number + at // NUMBERS_PER_RUN)
        number += len(first) // (NUMBERS_PER_RUN * 8)
    return found


def _example(before: list[Any], after: list[Any], plain: PlainBytes) -> Example:
    """Compare one run of a command in both programs.

    Each side is [index, command line, reply, touched keys], and each of those keys is [key, whether
    it changed, (value, deadline)]. `plain` lists the fields of machines whose bytes are not
    msgpack.
    """
    index, command, answer, held = before
    _, _, answer_now, held_now = after
    changes = [*answers_apart(answer, answer_now)]

    old = {hashable(key): (changed, content) for key, changed, content in held}
    new = {hashable(key): (changed, content) for key, changed, content in held_now}
    for key in {**old, **new}:
        if key in old and key in new:
            changes += keys_apart(key, old[key][1], new[key][1], plain)
            continue
        changed, (value, deadline_ms) = old.get(key) or new[key]
        if changed:  # the other program left it as it was
            then, now = ((value if key in side else UNCHANGED, deadline_ms) for side in (old, new))
            changes += keys_apart(key, then, now, plain)
    return Example(index, command, changes)


def _by_writer(
    writers: list[LastWriter], before: Values, after: Values, plain: PlainBytes
) -> dict[str, CommandDifferences]:
    """Group the keys that differ in the end by the command that wrote them last.

    `before` and `after` fetch values from the two states, which we do only for the examples.
    """
    found: dict[str, CommandDifferences] = {}
    chosen: list[LastWriter] = []
    for writer in writers:
        row = found.setdefault(writer.name, CommandDifferences())
        row.count += 1
        if row.count <= EXAMPLES:
            chosen.append(writer)

    keys = [hashable(writer.key) for writer in chosen]
    for writer, key, old, new in zip(chosen, keys, before(keys), after(keys), strict=True):
        changes = [*keys_apart(key, old, new, plain)]
        found[writer.name].examples.append(Example(writer.entry_index, writer.command, changes))
    return found
