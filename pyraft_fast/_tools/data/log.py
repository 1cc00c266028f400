"""`pyraft-fast log`: lists the writes in a node's folder or an archive.

An operator uses it to find the entry of a mistake, and then restores to just before that. So it
shows commands as clients sent them, without our wrappers and without secrets, and leaves out
entries that the nodes skipped. It also reports gaps and damage, which makes it an archive's check.
"""

import argparse
import json
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, TextIO

import msgspec

from pyraft_fast._commands.envelope import inner_command, is_wrapped
from pyraft_fast._commands.pins import is_typed
from pyraft_fast._commands.signed_names import without_signature
from pyraft_fast._config.flags import tool_parser
from pyraft_fast._native._entry import decode_record
from pyraft_fast._output.redaction import REDACTED
from pyraft_fast._server.clients.redaction import without_secrets
from pyraft_fast._storage.dump import shown_word
from pyraft_fast._store.agreement import AGREEMENT_ENTRIES, unpinned
from pyraft_fast._store.computed import COMPUTED, PART
from pyraft_fast._store.targets import SYSTEM_TARGET, database_of
from pyraft_fast._store.watches import EXEC
from pyraft_fast._tools.data import timeline
from pyraft_fast._tools.data.archive import ArchiveHistory
from pyraft_fast._tools.data.arguments import Arguments, Json
from pyraft_fast._tools.data.effective import effective_entries, has_succeeded
from pyraft_fast.machines._classes.repairs import REPAIR

WORDS_SHOWN: Final = 32
CHARACTERS_SHOWN: Final = 128  # of one word
# ZooKeeper's identities and ACLs have the form "user:HASH", with a password's SHA-1 in base64.
ZOOKEEPER_HASH: Final = re.compile(r"(?<=:)[A-Za-z0-9+/]{27}=")
EFFECTS: Final = {True: "  (took effect)", False: "  (had no effect)", None: ""}  # of a repair
DESCRIPTION: Final = """\
List the writes in a node's folder or an archive, with the index and time of their log
entries. The node may be running. Users' passwords and the secrets of models are hidden.
"""
EPILOG: Final = """\
  pyraft-fast log n1 --grep flushall
  pyraft-fast restore n1 --before-index 208 --dir new

The list includes writes that failed or changed nothing; only a repair's line says whether it took
effect. Lines with [system] come from the cluster itself. A write that a client has retried may be
listed twice. It ran only the first time, so restore to before the first of the two entries.

The last entries may be "not known to be committed" although they were acknowledged, because a node
records that only with its next write. A restore without --until and --before-index includes them.

With --json, arguments keep their types. To repeat a write, send its "command" with a Redis client.
If it has "python": true, call the method with those arguments, since redis-cli sends only text.
Bytes among them appear as {"base64": "..."}.

exit status: 0 the whole log was read; 1 it has a gap or a damaged file, or an archive lacks a
snapshot that a restore needs; 2 invalid flags.
"""


def run(argv: Sequence[str], put_out: Callable[[str], None], err: TextIO) -> int:
    """Run the command and return its exit status. `put_out("")` flushes the output."""
    args = _parser().parse_args(argv)
    history = timeline.open_history(args.folder, args.nid)
    # `Arguments` reads the log while we are in the middle of it, so it needs a history of its own.
    arguments = Arguments(timeline.open_history(args.folder, args.nid))
    for entry in effective_entries(history, args.since):
        commands = decode_record(entry.record)
        for at, (logged_target, logged) in enumerate(commands):
            for target, words in _unwrapped(logged_target, logged):
                shown = words if target == SYSTEM_TARGET else arguments.shown(words)
                texts = _texts(target, shown)
                if args.grep is not None and not args.grep.search(" ".join(texts)):
                    continue
                # A transaction may have been aborted, which its results do not show.
                is_repair = logged_target != SYSTEM_TARGET and _is_repair(words)
                took_effect = has_succeeded(commands, at) if is_repair else None
                if args.json:
                    command = _with_types(target, shown, texts)
                    is_python = is_typed(str(words[0]))
                    put_out(_as_json(entry, target, command, is_python, took_effect) + "\n")
                else:
                    put_out(_as_text(entry, target, texts) + EFFECTS[took_effect] + "\n")
    put_out("")

    found = [*history.warnings, history.read_error]
    if isinstance(history, ArchiveHistory) and not args.since:
        found += timeline.verify_archive(history)
    problems = list(dict.fromkeys(filter(None, found)))
    err.writelines(f"warning: {problem}\n" for problem in problems)
    err.write(f"{args.folder}: for a restore, {timeline.describe_reach(history)}\n")
    return int(bool(problems))


def _unwrapped(target: int, words: list[Any]) -> Iterator[tuple[int, list[Any]]]:
    """Yield the commands that a client sent, with their targets, for one logged command.

    A transaction is logged as [EXEC, watched keys, writes, ...]. A write that may be retried is
    wrapped in RAFT.ONCE.
    """
    if (target, words[0]) == (SYSTEM_TARGET, EXEC):
        yield target, words[:1]
        for write in words[2]:
            if isinstance(write[0], int):  # the write names its own target
                yield from _unwrapped(write[0], write[1:])
            else:
                yield from _unwrapped(0, write)
    elif target == SYSTEM_TARGET and words[0] in (COMPUTED, PART):
        return  # these hold only results; the calls to machines follow as commands of their own
    elif is_wrapped(words):
        yield target, inner_command(without_signature(words))
    else:
        yield target, list(without_signature(words))


def _is_repair(words: list[Any]) -> bool:
    return unpinned(str(words[0]).lower()).endswith(f".{REPAIR}")


def _texts(target: int, words: list[Any]) -> list[str]:
    """A command's words as text, without passwords and their hashes."""
    if target == SYSTEM_TARGET:  # the further arguments are internal, and may hold users
        # A system command's name may contain spaces. We show it and the first argument, if text.
        subject = [word for word in words[1:2] if isinstance(word, str)]
        return ["agree"] if words[0] in AGREEMENT_ENTRIES else [*words[0].split(), *subject]
    texts = without_secrets([_decoded(word) for word in words])
    if texts[0].startswith("zookeeper.open"):  # a new session, with the hash of its password
        return [*texts[:2], REDACTED]
    if texts[0].startswith("zookeeper."):
        return [ZOOKEEPER_HASH.sub(REDACTED, text) for text in texts]
    return texts


def _with_types(target: int, words: list[Any], texts: list[str]) -> list[Any]:
    """A command for --json. What is internal or has a secret hidden in `texts` stays text."""
    if target == SYSTEM_TARGET or texts[0].startswith("zookeeper."):
        return texts
    if not is_typed(str(words[0])):  # to other commands, bytes and text are the same
        words = [*map(_decoded, words)]
    pairs = zip(words, texts, strict=True)
    return [_with_type(word, text) if text == str(_decoded(word)) else text for word, text in pairs]


def _with_type(word: Any, text: str) -> Any:
    """None, a number, a list or a record as such, or `text` if JSON has no such value."""
    try:
        data = word.data if isinstance(word, Json) else word
        return json.loads(json.dumps(data, allow_nan=False, default=_as_builtin))
    except TypeError, ValueError, RecursionError:
        return text


def _as_builtin(value: object) -> Any:
    """Bytes must not pass for a string, which a machine would read as text or as base64."""
    builtin = msgspec.to_builtins(value)
    return {"base64": builtin} if isinstance(value, bytes) else builtin


def _decoded(word: Any) -> Any:
    return word.decode("utf-8", "surrogateescape") if isinstance(word, bytes) else word


def _as_text(entry: timeline.TimedEntry, target: int, texts: list[str]) -> str:
    shown = [
        shown_word(text[:CHARACTERS_SHOWN]) + "..." * (len(text) > CHARACTERS_SHOWN)
        for text in texts[:WORDS_SHOWN]
    ]
    if len(texts) > WORDS_SHOWN:
        shown.append(f"({len(texts) - WORDS_SHOWN} more)")
    if target:
        other = f"db {database_of(target)}" if database_of(target) else f"worker {target}"
        shown.insert(0, f"[{'system' if target == SYSTEM_TARGET else other}]")
    if not entry.is_committed:
        shown.append(" (not known to be committed)")
    return f"{entry.head.index}  {timeline.shown_time(entry.wall_ms)}  {' '.join(shown)}"


def _as_json(
    entry: timeline.TimedEntry,
    target: int,
    command: list[Any],
    is_python: bool,
    took_effect: bool | None,
) -> str:
    fields = {"index": entry.head.index, "time": timeline.shown_time(entry.wall_ms)}
    where = {"database": database_of(target)} if target <= 0 else {"worker": target}
    return json.dumps(
        fields
        | ({"system": True} if target == SYSTEM_TARGET else where)
        | {"command": command, "committed": entry.is_committed}
        | ({"python": True} if is_python else {})
        | ({} if took_effect is None else {"took_effect": took_effect})
    )


def _pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text, re.IGNORECASE)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}") from None


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser("log", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add("folder", metavar="FOLDER", help="a node's folder or an archive")
    add("--grep", type=_pattern, metavar="REGEX", help="only commands that match, ignoring case")
    add("--since", type=timeline.read_time, default=0, metavar="TIME", help=timeline.TIME_HELP)
    add("--json", action="store_true", help="one JSON object per line, with nothing shortened")
    add("-i", dest="nid", metavar="ID", help="node id, if the folder has several nodes")
    return parser
