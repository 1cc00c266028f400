"""Reads passwords and secrets, so that they mean the same in a flag, a variable and a file.

`echo` adds a line end, and Notepad a byte order mark. Neither is part of a password, and nor is
white space around it. We refuse text that is not UTF-8, since it would be another password
than its owner sees. Failures raise ConfigError, whose message may name a file but never quotes it.

While a password is being changed, the other one stands in a line `also PASSWORD`. A plain second
line is refused, unless it continues the first: `openssl rand -base64 50` wraps its output, and the
four characters in its second line must not let anybody in.
"""

import os
import re
from typing import Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._config.templates import UNEXPANDED, is_placeholder
from pyraft_fast.errors import ConfigError

FILE_BYTES_MAX: Final = 16 * KIB
SAVE_AS_UTF8: Final = "save the file as UTF-8"
# Surrogates stand for bytes that are not UTF-8. Zeros are valid there, but UTF-16 is full of them.
NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")
# A comment begins with "#", ";" or "//". The last two count only before a space or the line's end,
# since a secret in base64 may begin with "//".
COMMENT: Final = re.compile(r"#|(;+|//)(\s|$)")
ALSO: Final = re.compile(r"[\r\n][ \t]*also[ \t]+(\S[^\r\n]*)")
# This results from `echo "also NEW" >> file` if the file has no line end.
APPENDED: Final = re.compile(r"\Salso[ \t]+\S+$|^\S+[ \t]+also[ \t]+\S+$")
# Base64 in lines of 60 to 76 characters. A line of 64 hex digits is a password of its own.
WRAPPED: Final = re.compile(r"(?![0-9a-f]{64}\n)([\w+/-]{60,76}\n)+[\w+/=-]{1,76}")


def trim(text: str) -> str:
    """Remove a byte order mark and the white space around `text`."""
    return text.removeprefix("\ufeff").strip()


def check_text(text: str, what: str) -> str:
    """Return the text of a flag or variable, or raise ConfigError if it is not UTF-8."""
    if NOT_TEXT.search(text):
        raise ConfigError(f"{what} is not UTF-8 text; if it comes from a file, {SAVE_AS_UTF8}")
    return text


def refuse_path(text: str, what: str, directive: str) -> None:
    """Raise ConfigError if `text` was meant for `directive`, which takes the name of a file."""
    if os.path.isfile(trim(text)):
        variable = f"PYRAFT_FAST_{directive.upper().replace('-', '_')}"
        raise ConfigError(
            f"{what} is the name of a file, which anybody could guess; to read that file, use "
            f"--{directive} or {variable}"
        )


def lines_of(text: str) -> list[str]:
    """The lines that are not blank, each of them trimmed."""
    return [line for line in map(trim, text.splitlines()) if line]


def is_comment(line: str) -> bool:
    """Whether a trimmed line has the form of a comment."""
    return COMMENT.match(line) is not None


def is_surely_comment(line: str) -> bool:
    """Like `is_comment`, but false for one word such as "#x7Tq", which may have been generated."""
    return is_comment(line) and (len(line.split()) > 1 or not any(map(str.isalnum, line)))


def passwords_in(text: str) -> list[str]:
    """Return the password that our tools send, followed by those in `also` lines."""
    text = trim(text)
    # Once the old line is deleted, `also NEW` comes first. It counts both ways there, since it may
    # be a password of its own.
    others = ALSO.findall(f"\n{text}")
    return [trim(password) for password in (ALSO.sub("", text), *others)]


def check_password(password: str, file: str | None = None) -> list[str]:
    """Return the warnings about the clients' password, or raise ConfigError.

    A start, a reload and `--check` all judge it here. `file` is where it comes from.
    """
    _, *others = passwords = passwords_in(password)
    if flaw := next(filter(None, map(_flaw_of, passwords)), ""):
        raise ConfigError(f"the password{f' in {file}' if file else ''} {flaw}")

    warnings = []
    if others:
        warnings.append(
            f"{1 + len(others)} passwords are valid; keep only one unless you are changing it"
        )
    if password != trim(password):
        warnings.append(
            "the password has a line end, spaces or a byte order mark around it; clients may log "
            "in with or without them"
        )
    return warnings


def _flaw_of(password: str) -> str:
    lines = lines_of(password)
    # We cannot skip a comment, because clients that read the same file send all of it.
    if any(map(is_comment if len(lines) > 1 else is_surely_comment, lines)):
        return "has a comment, which would count as part of it; leave only the password there"
    if len(lines) > 1 and not WRAPPED.fullmatch("\n".join(lines)):
        return "has several lines; to accept a second password, begin its line with `also `"
    if APPENDED.search(password):
        return "has `also` appended to it; put that on a line of its own"
    if is_placeholder(password):
        return f"is empty quotes or {UNEXPANDED}; write the password itself"
    return ""


def check_successor(old: str, new: str) -> None:
    """Raise ConfigError if `new` is refused, or is a half-finished edit of the password `old`."""
    check_password(new)
    before, after = passwords_in(old), passwords_in(new)
    dropped = set(before) - set(after)
    for password in set(after) - set(before):
        if not dropped.isdisjoint(lines_of(password)):
            raise ConfigError("a line was added to it; begin a second password with `also `")
        if any(re.match(rf"{re.escape(whole)}[ \t]*also[ \t]", password) for whole in dropped):
            raise ConfigError("`also` was appended to the password; put it on a line of its own")
        if any(whole.startswith(password) for whole in dropped):
            raise ConfigError(
                "its file is incomplete: it ends in the middle of a password. If that is the new "
                "password, first add it in a line that begins with `also `"
            )


def read_bytes(file: str, bytes_max: int) -> bytes:
    """Read a file of at most `bytes_max` bytes."""
    try:
        with open(file, "rb") as opened:
            data = opened.read(bytes_max + 1)
    except OSError as error:
        raise ConfigError(f"cannot read {file}: {error.strerror}") from None
    if len(data) > bytes_max:
        raise ConfigError(f"{file} is larger than {bytes_max // KIB} KiB; is it the right file?")
    return data


def read_text(file: str, bytes_max: int = FILE_BYTES_MAX, remedy: str = SAVE_AS_UTF8) -> str:
    """Read a short file in UTF-8. The error for any other file ends with `remedy`."""
    text = read_bytes(file, bytes_max).decode("utf-8-sig", "surrogateescape")
    if found := NOT_TEXT.search(text):
        line = 1 + text.count("\n", 0, found.start())
        raise ConfigError(f"{file} is not UTF-8 text (line {line}); {remedy}")
    return text


def is_pipe(file: str) -> bool:
    """Whether a file can be read only once, or only through a descriptor of this process."""
    is_descriptor = file.startswith(("/dev/fd/", "/dev/stdin"))
    return is_descriptor or (os.path.exists(file) and not os.path.isfile(file))


def read_password_file(file: str) -> str:
    """Return the password in `file`."""
    password = trim(read_text(file))
    if not password:
        raise ConfigError(f"{file} holds no password")
    return password


def read_password_variable(name: str) -> str | None:
    """Return the password in an environment variable, or None if that is unset or blank."""
    return trim(check_text(os.environ.get(name, ""), name)) or None
