"""An argument parser that answers a mistake with one line and a suggestion.

A node has dozens of flags, so argparse's usage text would bury the error. Many mistakes are typos
or flags of redis-server, and for both we can say what to type instead. `FlagParser` does so for all
commands. `NodeParser` adds a short `--help`. The flags themselves are declared in `settings`.
"""

import argparse
import difflib
import re
import sys
import textwrap
from collections.abc import Iterable, Mapping
from typing import Any, Final, NoReturn

from pyraft_fast._config.settings import SETTINGS

LOCAL_ADDRESS: Final = "127.0.0.1:5010"  # for commands that are given none
# The words that are safe to quote as flags. `-loglevel` and `-logfile` have only one dash.
FLAG: Final = re.compile(r"--[a-zA-Z-]{1,40}|-[a-zA-Z]|-log[a-z]*")
LISTS: Final = ("-e", "--bind", "--group-seeds")  # the flags that take several values
USUAL_FLAGS: Final = {
    "-a IP:PORT": "address for clients; other nodes use its port + 1",
    "-i ID": "the node's id",
    "-e LIST": "other members, separated by commas: [ID/]HOST:PORT",
    "--dir FOLDER": "folder for the data (default: .)",
    "--http HOST:PORT": "serve a status page, metrics and probes",
    "--maxmemory BYTES": "memory that this node may use, such as 2gb",
    "--requirepass-file FILE": "password that clients must give",
    "--cluster-secret-file FILE": "secret that other nodes must know",
    "--help-all": "explain all flags, these too:",
}
HELP_COLUMNS: Final = 100
_PORT: Final = "give the address with -a, as in -a 127.0.0.1:6379"
_JOIN: Final = "nodes elect their leader; join a cluster with -e HOST:PORT"
_LOG: Final = "every write is saved in the folder of --dir, so leave it out"
_SERVICE: Final = "a node runs in the foreground; start it with systemd or another supervisor"
# Advice for flags of redis-server. Those are named as in CONFIG, so the first row can point from
# each such name to our flag, as from `--appendfsync` to `--fsync`.
REDIS_FLAGS: Final = {
    **{setting.config: f"use {setting.flag}" for setting in SETTINGS.values() if setting.config},
    **dict.fromkeys(("p", "port", "host"), _PORT),
    **dict.fromkeys(("replicaof", "slaveof"), _JOIN),
    **dict.fromkeys(("appendonly", "appendfilename", "dbfilename", "save"), _LOG),
    **dict.fromkeys(("daemonize", "pidfile", "supervised"), _SERVICE),
    **dict.fromkeys(("user", "rename-command"), "put it in a configuration file; see --config"),
    "cluster-enabled": "use --groups N to spread the keys, or -e to replicate them",
    "masterauth": "nodes authenticate each other with --cluster-secret-file",
    "protected": "that is the default now, so leave it out",
    "sentinel": "every node answers Sentinel clients; see --sentinel-name",
    "tls-replication": "--tls-port turns on TLS between nodes too",
}


def suggestion(word: str, known: Iterable[str]) -> str:
    """Return "; did you mean ...?" with the closest known word, or "" if none is close.

    A word of three or more letters may be an abbreviation. Failing that, we look for a typo.
    """
    bare = {flag.lstrip("-"): flag for flag in known}
    wanted = word.lstrip("-")
    longer = [flag for flag in bare if len(wanted) > 2 and flag.startswith(wanted)]
    found = longer or difflib.get_close_matches(wanted, bare, 1, 0.7)
    return f"; did you mean {bare[found[0]]}?" if found else ""


def join_lists(argv: Iterable[str]) -> list[str]:
    """Make one argument of a list that was typed with spaces, as in `--bind 127.0.0.1 -::1`.

    That becomes `--bind=127.0.0.1,-::1`. argparse would otherwise take `-::1` for a flag.
    """
    words: list[str] = []
    for word in argv:
        flag, is_joined, _ = words[-1].partition("=") if words else ("", "", "")
        if flag in LISTS and not re.match(r"-[a-zA-Z-]", word):
            words[-1] += f",{word}" if is_joined else f"={word}"
        else:
            words.append(word)
    return words


class FlagParser(argparse.ArgumentParser):
    """Reports errors without the usage. `advice` tells what to do instead of an unknown flag."""

    help_flag = "--help"

    def __init__(self, *args: Any, advice: Mapping[str, str] | None = None, **named: Any) -> None:
        super().__init__(*args, **named)
        self._advice = advice or {}

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Like argparse's. Exits with status 2 for an argument that it does not know."""
        parsed, others = self.parse_known_args(args, namespace)
        if others:
            self.error(self._describe(others[0], sys.argv[1:] if args is None else list(args)))
        return parsed

    def _describe(self, word: str, words: list[str]) -> str:
        """Explain an unknown argument. Only a flag is quoted, since a value may be a password."""
        flag = word.partition("=")[0]
        if FLAG.fullmatch(flag):
            advice = self._advice.get(flag.lstrip("-"))
            hint = f"; {advice}" if advice else suggestion(flag, self._option_string_actions)
            return f"unknown flag {flag}{hint}"

        before = words[words.index(word) - 1] if word in words[1:] else ""
        action = self._option_string_actions.get(before)
        if action is not None and action.nargs == 0:  # as in Redis' `--tls-cluster yes`
            return f"{before} takes no value"
        return "unexpected argument (not shown, since it may be a password)"

    def error(self, message: str) -> NoReturn:
        """Print the message, and exit with status 2."""
        if bare := re.fullmatch(r"argument (--[\w-]+): expected one argument", message):
            message += f"; if that begins with a dash, write {bare[1]}=VALUE"
        hint = "" if "?" in message else f" (see {self.help_flag})"  # "did you mean ...?" is enough
        self.exit(2, f"{self.prog}: {message}{hint}\n")


class NodeParser(FlagParser):
    """The parser of a node's flags. `--help` explains the usual ones, and `--help-all` all."""

    help_flag = "--help-all"

    def __init__(self, **named: Any) -> None:
        super().__init__(add_help=False, advice=REDIS_FLAGS, **named)
        self.add_argument("-h", "--help", action=_ShortHelp, nargs=0, help="show the usual flags")
        self.add_argument("--help-all", action="help", help="show all flags")


class _ShortHelp(argparse.Action):
    """The action of `--help`: explain USUAL_FLAGS, and list only the names of the others."""

    def __call__(self, parser: Any, args: Any, value: Any, flag: Any = None) -> None:
        width = max(map(len, USUAL_FLAGS))
        lines = [
            parser.format_usage().rstrip(),
            parser.description.rstrip(),
            "",
            "a node's usual flags:",
        ]
        lines += [f"  {name:{width}}  {text}" for name, text in USUAL_FLAGS.items()]

        usual = {name.split()[0] for name in USUAL_FLAGS}
        others = [
            name
            for action in parser._actions
            if action.help != argparse.SUPPRESS and action is not self
            for name in action.option_strings
            if name not in usual
        ]
        wrapped = textwrap.wrap(" ".join(others), HELP_COLUMNS - 4, break_on_hyphens=False)
        lines += [f"    {line}" for line in wrapped]

        sys.stdout.writelines(f"{line}\n" for line in lines)
        parser.exit()


def tool_parser(name: str, description: str, epilog: str, usage: str | None = None) -> FlagParser:
    """The parser of `pyraft-fast NAME`. Its help keeps the line breaks of both texts."""
    return FlagParser(
        prog=f"pyraft-fast {name}",
        usage=usage,
        description=description,
        epilog=epilog,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
