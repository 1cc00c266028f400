"""Splits a configuration file or an ACL file into directives, as Redis does.

Any line may hold a password, so errors name the line and do not quote it.
"""

import glob
import os
import re
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from pyraft_fast._base.limits import MIB, USERS_CHARS_MAX
from pyraft_fast._config.passwords import SAVE_AS_UTF8, read_text
from pyraft_fast.errors import ConfigError

FILE_BYTES_MAX: Final = MIB
FILES_MAX: Final = 256  # with all that are included
# A word has a plain part (group 1), and may end in a part in double quotes (2) or single quotes
# (3). Double quotes allow escapes such as \n and \x41. Single quotes allow only \'.
WORD: Final = re.compile(
    r"""\s*([^\s"']*)(?:"((?:\\.|[^"\\])*)"|'((?:\\'|\\(?!')|[^'\\])*)')?(?:\s+|$)""", re.ASCII
)
ESCAPE: Final = re.compile(rb"\\(x[0-9a-fA-F]{2}|.)")
ESCAPED: Final = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}
# Word processors and web pages add these characters, which would become part of a password.
CURLY_QUOTE: Final = re.compile("^[\u201c\u201e\u2018]|[\u201d\u2019]$")
INVISIBLE: Final = re.compile(r"[^\S \t]|[\x1a\u200b\ufeff]")


class Directive(NamedTuple):
    """One line: its name in lower case, its arguments, and where it stands."""

    name: str
    words: list[str]
    file: str
    line: int

    def error(self, text: str) -> ConfigError:
        """An error about this line."""
        return ConfigError(f"{self.file}, line {self.line}: {text}")

    def value(self) -> str:
        """Return the only argument. Raises ConfigError."""
        if len(self.words) == 1:
            return self.words[0]
        if any(word.startswith("#") for word in self.words[1:]):
            raise self.error(f"{self.name} takes one value; put comments on lines of their own")
        advice = "; put quotes around one that has spaces" if self.words else ""
        raise self.error(f"{self.name} takes one value{advice}")

    def locate(self, name: str, folder: str) -> str:
        """Find a file that this line names.

        Redis looks in the folder of `dir`, a flag would look in the working directory, and people
        expect it beside the configuration. We take the first of these places that has it.
        """
        name = os.path.expanduser(name)
        places = (os.path.join(start, name) for start in (folder, "", os.path.dirname(self.file)))
        return next((path for path in places if os.path.exists(path) or glob.glob(path)), name)


def last_dir(directives: list[Directive]) -> str:
    """Return the value of the last `dir` directive, or "". Raises ConfigError."""
    for directive in reversed(directives):
        if directive.name == "dir":
            return directive.value()
    return ""


def read_directives(file: str) -> list[Directive]:
    """Return the directives of a file and of those that it includes. Raises ConfigError."""
    found: list[Directive] = []
    count = 1

    def read(path: str, text: str, parents: list[str]) -> None:
        """Add one file's directives. `parents` has the files being read, to detect a cycle."""
        nonlocal count
        for directive in _parse(path, text, _split):
            if directive.name != "include":
                found.append(directive)
                continue

            folder = last_dir(found)
            pattern = directive.locate(directive.value(), folder)
            # A name with wildcards may match nothing, whereas a plain name must exist.
            is_pattern = glob.escape(pattern) != pattern and not os.path.exists(pattern)
            for included in sorted(glob.glob(pattern)) if is_pattern else [pattern]:
                if (real := os.path.realpath(included)) in parents:
                    raise directive.error(f"{included} includes itself")
                if (count := count + 1) > FILES_MAX:
                    raise directive.error(f"more than {FILES_MAX} files are included")
                try:
                    inner = read_text(included, FILE_BYTES_MAX)
                except ConfigError as error:
                    raise directive.error(str(error)) from None
                read(included, inner, [*parents, real])

    remedy = f"{SAVE_AS_UTF8}, or use `pyraft-fast import` if it holds data"
    read(file, read_text(file, FILE_BYTES_MAX, remedy), [os.path.realpath(file)])
    return found


def directives_in(source: str, text: str) -> list[Directive]:
    """Return the directives in a text, which errors call `source`. Raises ConfigError."""
    return list(_parse(source, text, _split))


def read_acl_file(file: str) -> list[Directive]:
    """Return the lines of an ACL file, in which quotes mean nothing. Raises ConfigError."""
    return list(_parse(file, read_text(file, USERS_CHARS_MAX), _split_plainly))


def _parse(
    file: str, text: str, split: Callable[[str, Directive], Iterator[str]]
) -> Iterator[Directive]:
    """Yield a directive for each line that is neither blank nor a comment."""
    for number, line in enumerate(re.split(r"\r\n?|\n", text), 1):
        line = line.strip(" \t\f\v")
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        place = Directive("", [], file, number)
        name, *words = split(line, place)
        yield place._replace(name=name.lower(), words=words)


def _split(line: str, place: Directive) -> Iterator[str]:
    """Yield the words of a line, without their quotes and escapes. `place` is for errors."""
    at = 0
    while at < len(line):
        word = WORD.match(line, at)
        if word is None:
            raise place.error("a quote is not closed, or no space follows it")
        plain, double, single = word.groups("")
        _check_visible(plain, place)
        if CURLY_QUOTE.search(plain):
            raise place.error("the line has typographic quotes; type plain ones")
        data = ESCAPE.sub(_unescape, double.encode())
        yield plain + data.decode("utf-8", "surrogateescape") + single.replace("\\'", "'")
        at = word.end()


def _split_plainly(line: str, place: Directive) -> Iterator[str]:
    """Yield the words of a line in an ACL file, which are separated only by white space."""
    _check_visible(line, place)
    yield from line.split()


def _check_visible(text: str, place: Directive) -> None:
    if found := INVISIBLE.search(text):
        raise place.error(f"the line has the invisible character U+{ord(found[0]):04X}; retype it")


def _unescape(escape: re.Match[bytes]) -> bytes:
    code = escape[1]
    return bytes([int(code[1:], 16)]) if len(code) == 3 else ESCAPED.get(code, code)
