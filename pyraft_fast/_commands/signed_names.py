"""The name under which a restricted user's command travels, if its words do not show all it uses.

    FILL\\nshop ~shop:* %R~prices

Behind the line end stands the *signature*: the user's name, and the rules that apply to this call
(`acl.scope`). The arguments keep their positions, so only code that looks a name up must know this.
The node that receives a command signs it, and no client may send such a name itself.
"""

from typing import Any, Final

from pyraft_fast._commands.envelope import split_envelope, wrap
from pyraft_fast._store.words import Words

_MARK: Final = "\n"


def split_name(name: str) -> tuple[str, str]:
    """A command's name, and its signature or ""."""
    plain, _, signature = name.partition(_MARK)
    return (plain, signature) if signature else (name, "")


def unsigned(name: object) -> str:
    """A command's name without its signature."""
    return split_name(str(name))[0]


def with_signature(words: Words, signature: str) -> list[Any]:
    """A copy of a command, or of one in RAFT.ONCE, with this signature. "" removes it."""
    envelope, command = split_envelope(words)
    name = unsigned(command[0])
    return wrap(envelope, [name + _MARK + signature if signature else name, *command[1:]])


def signature_in(words: Words) -> str:
    """The signature of a command, or of one in RAFT.ONCE, or ""."""
    return split_name(str(split_envelope(words)[1][0]))[1]


def without_signature(words: Words) -> Words:
    """A command as its client has sent it."""
    return with_signature(words, "") if words and signature_in(words) else words
