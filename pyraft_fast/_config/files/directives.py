"""Turns a configuration file into settings.

Each flag has a directive. A later line overrides an earlier one, except in `ADDING`, and flags
override the file. Where the file is silent, Redis' defaults for `port` and `bind` apply.

`read_configuration` gives the values from which the caller builds `Settings`. It then runs
`check_folder` on those.
"""

import difflib
import os
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from pyraft_fast._commands.admin import log_level
from pyraft_fast._config.address import (
    ANYWHERE,
    OPTIONAL,
    Address,
    is_loopback,
    parse_address,
    read_address,
)
from pyraft_fast._config.files import redis_only
from pyraft_fast._config.files.redis_data import REDIS_FILES
from pyraft_fast._config.settings import SETTINGS, Settings, number, one_of
from pyraft_fast._config.syntax import Directive, last_dir, read_directives
from pyraft_fast._config.templates import check_expanded
from pyraft_fast._config.urls import REDIS_PORT
from pyraft_fast._storage import names
from pyraft_fast.errors import ConfigError

# The directives of flags with one dash. All others are named like their flag, or as in CONFIG.
SHORT_FLAGS: Final = {
    "-i": "node-id", "-a": "address", "-e": "members", "-o": "take-over-id", "-l": "load",
    "-loglevel": "loglevel", "-logfile": "logfile",
}  # fmt: skip
# The directives that a node understands. Each maps to its field of `Settings` or, if it has none,
# to its own name.
OWN: Final = {
    **{SHORT_FLAGS.get(setting.flag, setting.flag[2:]): name for name, setting in SETTINGS.items()},
    **{setting.config: name for name, setting in SETTINGS.items() if setting.config},
    **{name: name for name in ("load", "loglevel", "logfile", "port")},
    "tls-replication": "tls_cluster",
}
# The settings whose directives take several words.
LISTS: Final = ("ensemble", "bind", "group_seeds", "output_limits", "tls_protocols")
# Their lines add up, since each member or class of clients may have its own. `members ""` resets.
ADDING: Final = ("ensemble", "output_limits")
# These lines limit what clients may do. We only collect them, and `_commands.acl` applies them.
RESTRICTIONS: Final = ("user", "rename-command", "acl-pubsub-default")
# An unknown directive with one of these in its name may be meant to keep somebody out.
PROTECTIVE: Final = re.compile("acl|allow|auth|bind|deny|disable|pass|protect|secret|ssl|tls|user")
# Two ways to give one thing. A flag or a variable for either overrides both.
PAIRS: Final = (
    {"password", "password_file"},
    {"tls_key_file_pass", "tls_key_pass_file"},
    {"cluster_secret", "cluster_secret_file"},
)
LOOPBACK: Final = "127.0.0.1"
CHANNELS: Final = ("allchannels", "resetchannels")
STANDARD_OUTPUT: Final = ("", "stdout", "/dev/stdout", "/dev/stderr")
TYPO_LIKENESS_MIN: Final = 0.87  # `cluster-secret-fil` is a typo, `cluster-config-file` is not


@dataclass
class Configuration:
    """A parsed file: `values` by the names in `OWN`, and `warnings` to log at the start."""

    file: str
    values: dict[str, Any] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    lines: dict[str, Directive] = field(default_factory=dict)  # where each value comes from
    others: list[Directive] = field(default_factory=list)  # those that only Redis has

    def other(self, name: str) -> str:
        """The last value of a directive that only Redis has, or "" if the file lacks it."""
        found = (" ".join(other.words) for other in reversed(self.others) if other.name == name)
        return next(found, "")

    def redis_files(self) -> dict[str, str]:
        """The names that the file gives to Redis' data files, by directive."""
        return {name: self.other(name) for name in REDIS_FILES if self.other(name)}


def read_configuration(
    file: str, flags: Mapping[str, Any], default_folder: str | None = None
) -> Configuration:
    """Read a file. The values leave out those that `flags` override. Raises ConfigError.

    `flags` has the values from the command line and the environment, by their names in `Settings`.
    `default_folder` is the volume of the container image, if the node runs in that.
    """
    found = Configuration(file)
    directives = read_directives(file)
    if not directives:  # perhaps the tool that generates the file has failed
        found.warnings.append("the file has no directives, so all settings have their defaults")
    folder = last_dir(directives)
    for directive in directives:
        _add_directive(found, directive, folder)

    values = found.values
    if default_folder and "folder" not in flags:
        folder = values["folder"] = _choose_volume(found, default_folder)
    folder = os.path.expanduser(flags.get("folder", folder))
    for name in ("logfile", "unix_socket"):  # as in Redis, they are relative to the data's folder
        if values.get(name):
            values[name] = os.path.join(folder, os.path.expanduser(found.lines[name].value()))

    if _wants_peer_tls(directives):
        values["tls_cluster"] = True
    given = {**values, **flags}
    has_tls = bool(given.get("tls_port") or given.get("tls_cluster"))
    for directive in found.others:
        redis_only.check(directive, has_tls)

    # Redis' sample file has `appendonly no` and `appendfsync everysec`. The second line has no
    # effect there, so nobody has chosen it, and it must not weaken our durability.
    if found.other("appendonly").lower() == "no" and "fsync" in values:
        del values["fsync"]
        found.others.append(found.lines["fsync"])

    for name in overridden_by(flags):
        values.pop(name, None)
    _choose_address(found, flags)
    _warn_of_ignored(found)
    return found


def _add_directive(found: Configuration, directive: Directive, folder: str) -> None:
    """File one line as a setting, a restriction, a directive of Redis, or a warning."""
    values = found.values
    name = OWN.get(directive.name)
    if name in ADDING and values.get(name) and any(directive.words):
        directive = directive._replace(words=[values[name], *directive.words])

    if name is not None:
        values[name] = _read(directive, name, folder)
        found.lines[name] = directive
    elif directive.name in RESTRICTIONS:
        check_restriction(directive)
        values.setdefault("restrictions", []).append(directive)
    elif _is_known(directive):
        found.others.append(directive)
    else:
        found.warnings.append(
            f"line {directive.line}: {directive.name} is unknown, and is ignored; it may "
            "belong to a newer release of Redis or Valkey"
        )


def check_restriction(line: Directive) -> None:
    """Raise ConfigError for the mistakes in one of `RESTRICTIONS` that show without a node."""
    if line.name == "acl-pubsub-default" and line.value() not in CHANNELS:
        raise line.error(f"acl-pubsub-default is {' or '.join(CHANNELS)}")
    try:
        for word in line.words:
            check_expanded(word.removeprefix(">"))
    except ConfigError as error:
        raise line.error(f"{line.name}: {error}") from None


def _wants_peer_tls(directives: list[Directive]) -> bool:
    """Whether the file leaves `tls-replication` or `tls-cluster` on.

    Redis has two switches where we have one, so `no` for one must not undo `yes` for the other.
    """
    last_lines = {line.name: line for line in directives if OWN.get(line.name) == "tls_cluster"}
    return any(_read(line, "tls_cluster", folder="") for line in last_lines.values())


def overridden_by(given: Iterable[str]) -> set[str]:
    """The settings that a weaker source cannot give, once a stronger one has `given` these."""
    found = set(given)
    return found.union(*(pair for pair in PAIRS if pair & found))


def _choose_volume(found: Configuration, default: str) -> str:
    """Choose between the file's `dir` and the image's volume. Raises ConfigError if in doubt.

    Images up to 0.9 ignored `dir`, so a node with such a file may have its data in `default`.
    """
    if "folder" not in found.values:
        return default
    named: str = os.path.abspath(os.path.join(default, found.values["folder"]))
    if os.path.isdir(named) and os.path.isdir(default) and os.path.samefile(named, default):
        return default

    if _has_node_files(default):
        if _has_node_files(named):
            raise found.lines["folder"].error(
                f"both {named} and {default} have a node's files; choose one with --dir"
            )
        if _volume_of(named) not in (None, _volume_of(default)):
            raise found.lines["folder"].error(
                f"the node's data are in {default}, and not on the volume of {named}, so they may "
                f"be lost with this container. Move them there, or if {default} is a volume of "
                f"yours too, add --dir {default}"
            )
        found.warnings.append(f"`dir {named}` is ignored, because the node's data are in {default}")
        return default

    # Debian's redis.conf names /var/lib/redis. If we created that, it would end with the container.
    # So a missing folder must lie under a mount point.
    if not os.path.isdir(named) and _volume_of(named) is None:
        found.warnings.append(
            f"`dir {named}` is ignored, because no volume is mounted there; the node uses {default}"
        )
        return default
    return named


def _volume_of(folder: str) -> Path | None:
    """The nearest mount point of a folder, other than "/"."""
    return next(filter(os.path.ismount, (Path(folder), *Path(folder).parents[:-1])), None)


def _has_node_files(folder: str) -> bool:
    paths = [*Path(folder).glob("*"), *Path(folder).glob("group-*/*")]  # a folder for each group
    return any(names.is_node_file(path.name) for path in paths)


def _is_known(directive: Directive) -> bool:
    """Classify a directive that is not ours. Return True if Redis or Valkey is known to have it.

    Return False if it may come from a newer release of theirs, so that a warning is enough. Raises
    ConfigError if it looks misspelt, or may be meant to protect the server. Skipping `requirepas`,
    for example, would leave the node open.
    """
    name = directive.name
    # Many of Redis' directives are known only by a prefix, which a typo of ours may share.
    is_typo = difflib.get_close_matches(name, OWN, 1, TYPO_LIKENESS_MIN)
    if name in redis_only.IGNORED or (redis_only.is_known(name) and not is_typo):
        return True

    # For a suggestion, undo the syntax of other formats, as in `--tls_port=6380`.
    word = re.split(r"[=:]", name.lstrip("-"))[0].replace("_", "-")
    # We tolerate an unknown line only if it looks like a typical directive: it has a value, and a
    # well-formed name with a dash that does not suggest protection.
    is_name = directive.words and re.fullmatch(r"[a-z][a-z0-9-]{1,60}", name)
    may_be_new = is_name and "-" in name and not PROTECTIVE.search(name)
    # A new directive often resembles an older one that we ignore, so that likeness is no error.
    known = [*OWN, *RESTRICTIONS, *redis_only.REFUSED, *(() if may_be_new else redis_only.IGNORED)]
    if close := difflib.get_close_matches(word, known, 1, 0.8):
        raise directive.error(f"unknown directive; did you mean `{close[0]} VALUE`?")
    if may_be_new:
        return False

    # A lone word may be a password that has slipped onto its own line, so it is not quoted.
    shown = f"unknown directive {name}" if is_name else "this is not a directive"
    raise directive.error(f"{shown}; each line is `NAME VALUE`, or a comment after #")


def _read(directive: Directive, name: str, folder: str) -> Any:
    """Return a directive's value for the setting `name`, checked by the rule of its flag.

    `folder` is the file's `dir`, where relative paths are looked up first. Raises ConfigError.
    """
    if name in LISTS and any(word.startswith("#") for word in directive.words):
        raise directive.error("put comments on lines of their own")
    text = " ".join(directive.words) if name in LISTS else directive.value()

    setting = SETTINGS.get(name)
    if name == "logfile" and text in STANDARD_OUTPUT:
        return None
    if not text and (getattr(Settings, name, "") is None or name == "tls_protocols"):
        return getattr(Settings, name)  # an empty value means the default, as in `requirepass ""`
    if name == "load" or (setting is not None and setting.value == "FILE"):
        text = text and directive.locate(text, folder)

    try:
        check_expanded(text)
        return read_value(name, text)
    except ConfigError as error:
        raise directive.error(f"{directive.name}: {error}") from None


def read_value(name: str, text: str) -> Any:
    """Check a text by the rule of its flag. `name` is as in `OWN`. Raises ConfigError."""
    rules: dict[str, Callable[[str], Any]] = {
        "port": number(0, 65534, "a port"),
        "loglevel": one_of(*log_level.LEVELS),
    }
    setting = SETTINGS.get(name)
    if setting is None:
        return rules.get(name, str)(text)
    if not setting.value:  # the flag is a switch
        return one_of("yes", "no")(text) == "yes"
    value = setting.read(text)
    return text if name == "ensemble" else value  # the caller parses members, as it does for -e


def _choose_address(found: Configuration, flags: Mapping[str, Any]) -> None:
    """Make the node's address from `bind` and `port`, unless one is given.

    Redis only needs to know where to listen. A node also needs one address to tell other nodes and
    clients. Raises ConfigError if `port` contradicts a given address.
    """
    values = found.values
    port = values.pop("port", None)
    given = {**values, **flags}
    address = parse_address(given["addr"]) if given.get("addr") else None

    # In Redis, `port 0` turns off plain TCP. Here, the TLS port then becomes the node's own port.
    # Without one, the node opens no port, and its address only names it among the members.
    if port == 0 and given.get("unix_socket") and not given.get("tls_port"):
        values |= {"is_unix_only": True, "bind": LOOPBACK}
        if address is None:
            values["addr"] = str(Address(LOOPBACK, REDIS_PORT))
        return
    if port == 0:
        port = given.get("tls_port")
        if not port:
            raise found.lines["port"].error("port 0 needs a tls-port or a unixsocket")
        if address is not None and address.port != port:
            raise found.lines["port"].error(
                f"port 0 allows only TLS, so the node's address needs port {port}"
            )
    if address is not None:
        if port not in (None, address.port) and "addr" not in flags:
            raise found.lines["port"].error(f"the address has another port, {address.port}")
        return

    # Advertise a host that is not optional, and if possible not loopback. For a wildcard, we leave
    # the host empty, and `read_address` fills in this machine's outward address.
    # A leading "-" marks a host as optional: it is skipped if this machine lacks it.
    binds = (given.get("bind") or values.setdefault("bind", "0.0.0.0 -::")).split()
    hosts = [address for address in binds if not address.startswith(OPTIONAL)] or [binds[0][1:]]
    host = min(hosts, key=is_loopback)
    advertised = Address("" if host in ANYWHERE else host, port or REDIS_PORT)
    values["addr"] = read_address(str(advertised))


def _warn_of_ignored(found: Configuration) -> None:
    """Add warnings for the directives that are ignored, and for one that weakens durability."""
    ignored = sorted({other.name for other in found.others})
    advised = [
        name
        for name in ignored
        if name in redis_only.ADVICE and found.other(name).lower() not in ("no", "0", "")
    ]
    found.warnings += [f"{name} is ignored: {redis_only.ADVICE[name]}" for name in advised]
    if rest := [name for name in ignored if name not in advised]:
        found.warnings.append(f"these directives do not apply to a node: {', '.join(rest)}")
    if found.values.get("fsync", "always") != "always":
        found.warnings.append(
            f"line {found.lines['fsync'].line} lets a power cut lose acknowledged writes; remove "
            "it to sync every write"
        )


def check_folder(found: Configuration, settings: Settings) -> None:
    """Raise ConfigError if the node is empty only because of the working directory.

    Suppose /srv/node.conf says `dir data`, and the node has always been started in /srv. Started
    from /var, it would find nothing in /var/data, and begin without its data.
    """
    folder = found.lines["folder"].value() if "folder" in found.lines else "."
    beside = os.path.abspath(os.path.join(os.path.dirname(found.file), folder))
    is_from_file = os.path.abspath(folder) == settings.folder  # and not from --dir
    if is_from_file and settings.nid in _nids_in(beside) and not _nids_in(settings.folder):
        raise ConfigError(
            f"the node's data are in {beside}, but from this working directory its folder is "
            f"{settings.folder}; give `dir` in {found.file} an absolute path"
        )


def has_data(folder: str, nid: str) -> bool:
    """Whether a node has a Raft log in this folder."""
    return nid in _nids_in(folder)


def _nids_in(folder: str) -> list[str]:
    try:
        return names.nids(os.listdir(folder))
    except OSError:
        return []
