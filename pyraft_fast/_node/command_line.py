"""Adds a node's flags to a parser, and turns flags, variables and `--config` into settings."""

import argparse
import contextlib
import os
import shlex
import socket
import sys
from collections.abc import Callable, Sequence
from typing import Any

from pyraft_fast._commands.admin import log_level
from pyraft_fast._config.address import (
    GuessedAddress,
    is_loopback,
    parse_address,
    parse_ensemble,
    read_address,
)
from pyraft_fast._config.files import directives, environment
from pyraft_fast._config.files.identity import choose_nid
from pyraft_fast._config.files.redis_data import redis_refusal
from pyraft_fast._config.flags import LOCAL_ADDRESS
from pyraft_fast._config.passwords import is_pipe
from pyraft_fast._config.settings import SETTINGS, Setting, Settings
from pyraft_fast._config.templates import QUOTED, check_literal
from pyraft_fast._node import arguments
from pyraft_fast._node.forgotten_variable import refuse_ignored_variable
from pyraft_fast._node.log_format import configure_logging
from pyraft_fast._output.development import is_under_dev, with_dev_flags
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._version import VERSION
from pyraft_fast.errors import ConfigError, RaftException
lazy from pyraft_fast._node.never_started import expect_start
lazy from pyraft_fast._server.groups.interface import is_launched, launch_groups
lazy from pyraft_fast._server.process.origin import refuse_other_backup

LOGGER = "pyraft_fast.raft"  # the public name, which appears in log lines
# The sections of --help, and how the flags in each begin. The last one takes all other flags.
SECTIONS = {
    "the node and its cluster": ("-i", "-a", "-e", "-o", "-l", "--dir", "--bind", "--expect",
                                 "--observer", "--drill", "--dedicated", "--replace-", "--config"),
    "consistency and timing": ("--reads", "--fsync", "--digests", "--heartbeat-", "--election-",
                               "--log-max", "--history"),
    "clients and memory": ("--timeout", "--max", "--client-", "--proto-", "--notify-",
                           "--databases", "--sentinel-"),
    "logging and monitoring": ("-log", "--http", "--slowlog-", "--latency-"),
    "security": ("--requirepass", "--aclfile", "--insecure", "--protected-",
                 "--tls-", "--cluster-secret", "--accept-unproven"),
    "several groups": ("--group",),
    "other flags": ("-",),
}  # fmt: skip


class _Store(argparse.Action):
    """Stores a flag's value in `raft_given`, under the name in `const`."""

    def __call__(self, parser: Any, args: argparse.Namespace, value: Any, flag: Any = None) -> None:
        value = True if self.nargs == 0 else value
        # A repeated -e adds to the list. The one that the launcher of groups appends is complete.
        if self.const == "ensemble" and "ensemble" in args.raft_given and not is_launched():
            value = f"{args.raft_given['ensemble']},{value}"
        args.raft_given = {**args.raft_given, self.const: value}


def add_default_flags(parser: argparse.ArgumentParser) -> None:
    """Add a flag for each setting, and those for a file, backups, logging and the version.

    A program that already uses a flag for something else keeps it. The flag is then listed in
    `raft_taken` of the parsed arguments, and the node can get that setting from a variable.
    """
    groups = {title: parser.add_argument_group(title) for title in SECTIONS}
    taken = []

    def add(flag: str, **options: Any) -> None:
        if flag in parser._option_string_actions:
            taken.append(flag)
            return
        starts = (
            (len(prefix), title)
            for title in SECTIONS
            for prefix in SECTIONS[title]
            if flag.startswith(prefix)
        )
        options.setdefault("action", _Store)
        groups[max(starts)[1]].add_argument(flag, dest=argparse.SUPPRESS, **options)

    add(
        "--config",
        const="raft_config",
        type=_checked(str),
        metavar="FILE",
        help="read settings from a file like redis.conf; flags override it. A relative file "
        "name in it is looked for in `dir`, in the working directory, and beside the file",
    )
    for name, setting in SETTINGS.items():
        add(setting.flag, const=name, **_options_of(name, setting))
    add(
        "-l",
        const="load",
        type=_checked(str),
        metavar="FILE",
        help="start a new cluster from this backup. The file must be uncompressed. A node that has "
        "data refuses any other backup than the one that it began with",
    )
    add(
        "-loglevel",
        const="loglevel",
        type=str.lower,
        choices=list(log_level.LEVELS),
        metavar="LEVEL",
        help="debug, info, warning, error, fatal, or one of Redis' levels (default: info)",
    )
    add(
        "-logfile",
        const="logfile",
        type=_checked(str),
        metavar="FILE",
        help="also log to this file. The node keeps 10 files of 1 MiB, and makes a new one when "
        "logrotate has moved it. With `logfile` in a configuration file, the name is relative to "
        "`dir`, and the command pyraft-fast ignores SIGHUP, which would otherwise stop it",
    )
    add("--version", action="version", version=f"pyraft-fast {VERSION}", help="print the version")
    parser.set_defaults(raft_taken=taken, raft_given={})


def _options_of(name: str, setting: Setting) -> dict[str, Any]:
    if not setting.value:
        return {"nargs": 0, "help": setting.help}
    default = arguments.DEFAULTS[name]
    shown = "" if default in (None, "") else f" (default: {setting.show(default)})"
    return {
        "type": _checked(lambda text: directives.read_value(name, text)),
        "metavar": setting.value,
        "help": (setting.help + shown).replace("%", "%%"),
    }


def _checked(rule: Callable[[str], Any]) -> Callable[[str], Any]:
    """Turn a setting's rule into a `type` for argparse."""

    def read(text: str) -> Any:
        try:
            check_literal(text)
            return rule(text)
        except ConfigError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return read


def parse_default_args(
    parser: argparse.ArgumentParser, argv: Sequence[str] | None = None
) -> argparse.Namespace:
    """Add a node's flags to `parser`, parse, and set up logging as `-loglevel`/`-logfile` say.

    Returns the namespace with `nid` filled in and `ensemble_map` ({nid: "host:port"}) added.
    Usage errors end the program with status 2, as argparse does.

    If the program's own command line has `--groups` and no `--group`, this does not return. It runs
    the program once for each group, and exits when they have ended.
    """
    add_default_flags(parser)
    _check_taken(parser)
    parsed = parser.parse_args(with_dev_flags(argv))
    args = arguments.from_flags(parsed)
    try:
        if argv is None and not args.raft_given:
            refuse_ignored_variable()
        checked, variables, warnings = _read_sources(args)
        _check_programs_folder(parsed, checked)
        if args.load:
            refuse_other_backup(args.load, checked)
        is_guessed = isinstance(args.addr, GuessedAddress) and not checked.bind
        _keep_final_values(args, checked)
        arguments.publish(args, parser, parsed)
    except ConfigError as error:
        parser.error(str(error))
    if getattr(args, "raft_check", False):  # `pyraft-fast --check` reports them itself
        args.raft_checked = checked, warnings, variables
        return parsed

    if args.logfile and os.path.dirname(os.path.abspath(args.logfile)) == checked.folder:
        with contextlib.suppress(OSError):
            os.makedirs(checked.folder)
    level = args.loglevel if "loglevel" in args.raft_given else None
    configure_logging(level, args.logfile, args.group_number if args.group_count > 1 else None)
    if not is_launched():  # the launcher has logged these
        _log_sources(variables, [f"{args.raft_config}: {warning}" for warning in warnings])
    if is_guessed and is_loopback(checked.bind_host):
        get_logger(LOGGER).warning(
            "found no outward-facing address, so the node listens on %s, for this host alone; "
            "to let other hosts reach it, give an address with -a IP:PORT",
            args.addr,
        )
    _warn_of_neighbours(checked)
    if argv is None:
        launch_if_grouped(parser, parsed)
        expect_start()
    return parsed


def _check_taken(parser: argparse.ArgumentParser) -> None:
    """Exit if the program has a flag by which we tell a node which one it is."""
    needed = ("-i", "-a", "-e", *(["--dir"] if is_under_dev() else []))
    for flag in needed:
        if flag in parser.get_default("raft_taken"):
            where = " under `dev`" if flag == "--dir" else ""
            parser.error(f"the node needs the flag {flag}{where}; rename the program's own")


def _keep_final_values(args: argparse.Namespace, checked: Settings) -> None:
    """Prepare `args` for a second `Settings`, which the node will build from them."""
    args.addr = str(args.addr)
    if checked.drill:  # one process holds the keys of all groups
        args.group_count = 1
    # Password files may be pipes, as with <(vault read ...), which can be read only once.
    if checked.password_file and is_pipe(checked.password_file):
        args.password, args.password_file = checked.password, None
    if checked.tls_key_pass_file:
        args.tls_key_file_pass, args.tls_key_pass_file = checked.tls_key_file_pass, None


def _log_sources(variables: list[str], warnings: list[str]) -> None:
    logger = get_logger(LOGGER)
    if variables:
        logger.info("settings from the environment: %s", ", ".join(variables))
    if is_under_dev():
        for variable in environment.given_in(os.environ):
            if variable not in variables:
                logger.warning("`dev` ignores %s; give its flag instead", variable)
    for warning in warnings:
        logger.warning("%s", warning)


def launch_if_grouped(parser: argparse.ArgumentParser, parsed: argparse.Namespace) -> None:
    """Under `--groups`, run this program once for each group, and then exit."""
    args = arguments.own_arguments(parsed)
    if args.group_count == 1 or args.group_number is not None or is_launched():
        return
    try:
        raise SystemExit(launch_groups(sys.argv[1:], args))
    except ConfigError as error:
        parser.error(str(error))
    except RaftException as error:
        raise SystemExit(f"pyraft-fast: {error}") from None


def _read_sources(args: argparse.Namespace) -> tuple[Settings, list[str], list[str]]:
    """Add the variables and the file to the flags in `args`. Raises ConfigError.

    Returns the settings, the variables that take effect, and warnings about the file.
    """
    flags = args.raft_given
    variables = _read_variables(flags)
    given = {name: value for name, value in variables.values.items() if name != "port"}
    vars(args).update(given, raft_given=flags | given)
    try:
        settings, warnings = _complete(args, variables)
    except ConfigError as error:
        if not variables.used or environment.PREFIX in str(error):
            raise
        raise ConfigError(f"{error} (the environment sets {', '.join(variables.used)})") from None

    # In a member's container, `-a ... -l FILE` is a way to look into that file. With the member's
    # variables, it would add a voter to the live cluster, and show that cluster's data.
    joins = settings.ensemble or settings.group_seeds
    if flags.get("load") and "addr" in flags and joins and "ensemble" not in flags:
        sources = map(variables.sources.get, ("ensemble", "group_seeds", "raft_config"))
        source = next(filter(None, sources), None)
        if source and not directives.has_data(settings.folder, settings.nid):
            raise ConfigError(
                f"this node would join the cluster that {source} names, and may get its data in "
                "place of the file's. To look into the file, add --drill; to join, list the "
                "members with -e"
            )
    return settings, variables.used, warnings


def _read_variables(flags: dict[str, Any]) -> environment.Variables:
    """Read the variables that no flag overrides. Raises ConfigError."""
    environment.refuse_unknown(os.environ)
    skipped = set(flags)
    if is_under_dev():  # they may describe a real node, whose cluster ours must not join
        skipped |= {*environment.NAMES.values()} - directives.overridden_by(environment.SECRETS)
    variables = environment.read_variables(os.environ, skipped)
    port, address = variables.values.get("port"), variables.values.get("addr")
    if port and address and parse_address(address).port != port:
        raise ConfigError("PYRAFT_FAST_ADDRESS has another port than PYRAFT_FAST_PORT; unset that")
    return variables


def _complete(
    args: argparse.Namespace, variables: environment.Variables
) -> tuple[Settings, list[str]]:
    """Add the file's values and the defaults. Returns the settings, and warnings about the file."""
    default_folder = getattr(args, "raft_default_folder", None)
    if default_folder and "folder" not in args.raft_given:
        args.folder = default_folder
    file = None
    if args.raft_config is not None:
        file = directives.read_configuration(args.raft_config, args.raft_given, default_folder)
        vars(args).update(file.values)
        if "loglevel" in file.values:
            args.raft_given = {**args.raft_given, "loglevel": args.loglevel}
    elif not args.ensemble:
        args.nid = args.nid or getattr(args, "raft_default_id", None)
    if args.addr is None and not args.ensemble:  # a member of a cluster must say where it is
        args.addr = read_address(getattr(args, "raft_default_address", None) or LOCAL_ADDRESS)
    if args.addr is None:
        raise ConfigError(f"give the node an address, as in -a {LOCAL_ADDRESS}")
    port = variables.values.get("port")
    if port == 0 and args.unix_socket and not args.tls_port:
        args.is_unix_only, args.bind = True, directives.LOOPBACK
    elif port is not None:
        if not (port := port or args.tls_port):  # as in Redis, port 0 leaves only TLS
            raise ConfigError("PYRAFT_FAST_PORT=0 needs a TLS port or a Unix socket")
        host = "" if isinstance(args.addr, GuessedAddress) else args.addr.rpartition(":")[0]
        args.addr = read_address(f"{host}:{port}")
    args.restrictions = environment.with_restrictions(args.restrictions, variables)
    args.ensemble_map = parse_ensemble(args.ensemble)
    if args.nid in (None, "HOSTNAME"):
        default = socket.gethostname() if args.nid else args.addr
        args.nid = choose_nid(default, args.addr, args.folder, args.ensemble_map)
    settings = Settings(args.nid, args.addr, args.ensemble_map, **_keywords(args))
    args.raft_redis_files = {} if file is None else file.redis_files()
    is_folder_chosen = bool(file or default_folder or args.folder != Settings.folder)
    if not args.load:
        settings.redis_refusal = redis_refusal(settings, args.raft_redis_files, is_folder_chosen)
    args.raft_redis_refusal = settings.redis_refusal
    if file is None:
        return settings, []
    directives.check_folder(file, settings)
    return settings, file.warnings


def _check_programs_folder(parsed: argparse.Namespace, settings: Settings) -> None:
    """Raise ConfigError if the node would start empty, with its data in the program's `folder`."""
    theirs = getattr(parsed, "folder", None)
    if not isinstance(theirs, str | os.PathLike) or is_launched():
        return
    folder, nid = os.fspath(theirs), settings.nid
    if directives.has_data(folder, nid) and not directives.has_data(settings.folder, nid):
        raise ConfigError(
            f"the data of node {nid} are in {folder}, which the program's own argument `folder` "
            f"names; start it with --dir {shlex.quote(folder)}, or move them to {settings.folder}"
        )


def _warn_of_neighbours(settings: Settings) -> None:
    """Warn if two listed nodes would need the same port."""
    listed = {parse_address(text) for text in (settings.addr, *(at for _, at in settings.others))}
    for member in sorted(listed):
        if member.port and (above := member._replace(port=member.port + 1)) in listed:
            get_logger(LOGGER).warning(
                "%s and %s cannot both run, because a node also uses its port + 1 for other "
                "nodes; choose ports further apart, such as %d and %d",
                member,
                above,
                member.port,
                member.port + 10,
            )
            return


def settings_of(args: argparse.Namespace) -> dict[str, Any]:
    """Return the keyword arguments of RaftNode for the flags, the variables and their file."""
    return _keywords(arguments.own_arguments(args))


def _keywords(args: argparse.Namespace) -> dict[str, Any]:
    names = [name for name in SETTINGS if name not in ("nid", "addr", "ensemble")]
    names += ["cluster_secret", "restrictions", "is_unix_only"]
    return {name: getattr(args, name) for name in names}


def is_described() -> bool:
    """Whether our own environment variables say which node this is."""
    return not {"addr", "port", "raft_config"}.isdisjoint(environment.given_in(os.environ).values())


def flags_in(variable: str) -> list[str]:
    """Read a node's flags from an environment variable. Raises ConfigError if it has none."""
    try:
        flags = shlex.split(os.environ.get(variable, ""))
    except ValueError as error:
        raise ConfigError(f"{variable} in the environment cannot be read: {error}") from None
    if len(flags) == 1 and QUOTED.fullmatch(os.environ[variable].strip()):
        raise ConfigError(
            f"{variable} still has its quotes, which only a shell removes; leave them out"
        )
    if not flags and not is_described():
        raise ConfigError(
            f"the environment does not say which node this is: start the program with the node's "
            f'flags in {variable}, as in {variable}="-i 1 -a 127.0.0.1:5010"'
        )
    return flags
