"""`rename-command`: other names, or none, for the commands that clients send to one node."""

from collections.abc import Sequence

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.redis_only import is_redis_only
from pyraft_fast._commands.acl.run_as import AS, AS_READER
from pyraft_fast._commands.envelope import inner_command, is_wrapped, replace_inner
from pyraft_fast._config.syntax import Directive
from pyraft_fast._native._raw_text import decode_raw


def read_renames(lines: Sequence[Directive], catalogue: Catalogue) -> dict[str, str]:
    """Return what each changed name means now, or "" if it is no command. Raises ConfigError."""
    meanings: dict[str, str] = {}
    for line in (line for line in lines if line.name == "rename-command"):
        if len(line.words) != 2:
            raise line.error('rename-command takes a command and its new name, or "" to remove it')
        old, new = (word.lower() for word in line.words)
        meaning = meanings.get(old, old)
        if not (meaning and (catalogue.look_up(meaning) or is_redis_only(meaning))):
            raise line.error("rename-command: there is no such command, or it is renamed already")
        meanings[old] = ""
        if new and (meanings[new] if new in meanings else catalogue.look_up(new)):
            raise line.error("rename-command: the new name is taken")
        if new:
            meanings[new] = meaning
    # With RAFT.AS, a client could run a script that still has the removed commands.
    return meanings and {**meanings, AS: "", AS_READER: ""}


def translate(meanings: dict[str, str], words: list[str]) -> None:
    """Give a client's command its real name, in place."""
    _translate_name(meanings, words)
    if is_wrapped(words):
        command = inner_command(words)
        _translate_name(meanings, command)
        replace_inner(words, command)


def _translate_name(meanings: dict[str, str], words: list[str]) -> None:
    name = words[0].lower()
    if name in meanings:
        words[:] = decode_raw(words)  # they were filtered for another command
        # No command has a NUL, and the error for an unknown one ends the name there.
        words[0] = meanings[name] or f"{words[0]}\0"
