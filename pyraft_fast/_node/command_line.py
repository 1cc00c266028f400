"""Adds a node's flags to a parser, and turns flags, variables and `--config` into settings."""

import argparse
import contextlib
import os
import shlex
import socket
import sys
from collections.abc import Mapping, Sequence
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
from pyraft_fast._config.flags import LOCAL_ADDRESS
from pyraft_fast._config.passwords import is_pipe, trim
from pyraft_fast._config.settings import SETTINGS, Setting, Settings
from pyraft_fast._node.log_format import configure_logging
from pyraft_fast._output.development import is_under_dev, with_dev_flags
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._version import VERSION
from pyraft_fast.errors import ConfigError, RaftException
lazy from pyraft_fast._node.never_started import expect_start
lazy from pyraft_fast._server.groups.interface import is_launched, launch_groups

LOGGER = "pyraft_fast.raft"  # the public name, which appears in log lines
# Settings that have another name in the parsed arguments. Programs may have a --password-file.
ATTRIBUTES = {"password": "requirepass", "password_file": "requirepass_file"}
ATTRIBUTES |= {name: f"raft_{name}" for name in ("group_count", "group_number", "group_seeds")}
VARIABLES = environment.SECRETS
# The sections of --help, and how the flags in each begin. The last one takes all other flags.
SECTIONS = {
    "the node and its cluster": ("-i", "-a", "-e", "-o", "-l", "--dir", "--bind", "--expect",
                                 "--observer", "--drill", "--dedicated", "--replace-", "--config"),
    "consistency and timing": ("--reads", "--fsync", "--digests", "--heartbeat-", "--election-",
                               "--log-max", "--history"),
    "clients and memory": ("--timeout", "--max", "--client-", "--proto-", "--notify-",
                           "--databases", "--sentinel-"),
    "logging and monitoring": ("-log", "--http", "--slowlog-", "--latency-"),
    "security": ("--requirepass", "--aclfile", "--protected",
                 "--tls-", "--cluster-secret", "--accept-unproven"),
    "several groups": ("--group",),
    "other flags": ("-",),
}  # fmt: skip


class _Store(argparse.Action):
    """Stores a flag's value, and notes that it was given, so that it overrides the file."""

    def __call__(self, parser: Any, args: argparse.Namespace, value: Any, flag: Any = None) -> None:
        value = True if self.nargs == 0 else value
        # A repeated -e adds to the list. The one that the launcher of groups appends is complete.
        if self.const == "ensemble" and "ensemble" in args.raft_given and not is_launched():
            value = f"{args.raft_given['ensemble']},{value}"
        setattr(args, self.dest, value)
        args.raft_given = {**args.raft_given, self.const or self.dest: value}


def add_default_flags(parser: argparse.ArgumentParser) -> None:
    """Add a flag for each setting, and those for a file, backups, logging and the version.

    A program that already uses a flag for something else keeps it. The setting is then listed in
    `left_out` of the parsed arguments.
    """
    groups = {title: parser.add_argument_group(title) for title in SECTIONS}

    def section(flag: str) -> Any:
        starts = (
            (len(prefix), title)
            for title in SECTIONS
            for prefix in SECTIONS[title]
            if flag.startswith(prefix)
        )
        return groups[max(starts)[1]]

    with contextlib.suppress(argparse.ArgumentError):  # the program has one of its own
        section("--config").add_argument(
            "--config",
            dest="raft_config",
            metavar="FILE",
            help="read settings from a file like redis.conf; flags override it. A relative file "
            "name in it is looked for in `dir`, in the working directory, and beside the file",
        )
    left_out = []
    for name, setting in SETTINGS.items():
        try:
            _add_flag(section(setting.flag), name, setting)
        except argparse.ArgumentError:
            if not setting.flag.startswith("--"):
                raise
            left_out.append(name)
    section("-l").add_argument(
        "-l",
        action=_Store,
        dest="load",
        metavar="FILE",
        help="start a new cluster from this backup. The file must be uncompressed, and nodes that "
        "already have files ignore it",
    )
    section("-loglevel").add_argument(
        "-loglevel",
        action=_Store,
        type=str.lower,
        choices=list(log_level.LEVELS),
        default="info",
        metavar="LEVEL",
        help="debug, info, warning, error, fatal, or one of Redis' levels (default: info)",
    )
    section("-logfile").add_argument(
        "-logfile",
        action=_Store,
        metavar="FILE",
        help="also log to this file. The node keeps 10 files of 1 MiB, and makes a new one when "
        "logrotate has moved it. With `logfile` in a configuration file, the name is relative to "
        "`dir`, and the command pyraft-fast ignores SIGHUP, which would otherwise stop it",
    )
    section("--version").add_argument(
        "--version",
        action="version",
        version=f"pyraft-fast {VERSION}",
        help="print the version",
    )
    parser.set_defaults(left_out=left_out, raft_config=None, raft_given={}, raft_configured={})


def _add_flag(own: Any, name: str, setting: Setting) -> None:
    if not setting.value:
        own.add_argument(
            setting.flag, dest=name, action=_Store, nargs=0, default=False, help=setting.help
        )
        return

    def read(text: str) -> Any:
        try:
            value = setting.read(text)
        except ConfigError as error:
            raise argparse.ArgumentTypeError(str(error)) from None
        return text if name == "ensemble" else value  # parsed into `ensemble_map` later

    default = getattr(Settings, name, None)
    shown = "" if default in (None, "") else f" (default: {setting.show(default)})"
    own.add_argument(
        setting.flag,
        dest=ATTRIBUTES.get(name, name),
        action=_Store,
        const=name,
        type=read,
        default=default,
        metavar=setting.value,
        help=(setting.help + shown).replace("%", "%%"),
    )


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
    args = parser.parse_args(with_dev_flags(argv))
    try:
        port, notices = _add_variables(args)
        checked, warnings = _complete(args, port)
    except ConfigError as error:
        parser.error(str(error))
    if checked.drill:  # one process holds the keys of all groups
        _put(args, {"group_count": 1})
    # Password files may be pipes, as with <(vault read ...), which can be read only once.
    if checked.password_file:
        _put(args, {"password": checked.password, "password_file": None})
        if not is_pipe(checked.password_file):  # the node follows its changes
            followed = {"password": None, "password_file": checked.password_file}
            args.raft_configured = {**args.raft_configured, **followed}
    if checked.tls_key_pass_file:
        _put(args, {"tls_key_file_pass": checked.tls_key_file_pass, "tls_key_pass_file": None})
    shares_output = getattr(args, "raft_group_count", 1) > 1  # with the nodes of other groups
    group = getattr(args, "raft_group_number", None) if shares_output else None
    if getattr(args, "raft_check", False):  # `pyraft-fast --check` reports them itself
        args.raft_checked = checked, [*notices, *warnings]
        return args
    if args.logfile and os.path.dirname(os.path.abspath(args.logfile)) == checked.folder:
        with contextlib.suppress(OSError):
            os.makedirs(checked.folder)
    level = args.loglevel if "loglevel" in args.raft_given else None
    configure_logging(level, args.logfile, group)
    notices += [f"{args.raft_config}: {warning}" for warning in warnings]
    for notice in () if is_launched() else notices:  # the launcher has logged them
        get_logger(LOGGER).warning("%s", notice)
    is_guessed = isinstance(args.addr, GuessedAddress) and not checked.bind
    if is_guessed and is_loopback(checked.bind_host):
        get_logger(LOGGER).warning(
            "found no outward-facing address, so the node listens on %s, for this host alone; "
            "to let other hosts reach it, give an address with -a IP:PORT",
            args.addr,
        )
    _warn_of_neighbours(checked)
    args.addr = str(args.addr)
    if argv is None:
        launch_if_grouped(parser, args)
        expect_start()
    return args


def launch_if_grouped(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    """Under `--groups`, run this program once for each group, and then exit."""
    has_groups = getattr(args, "raft_group_count", 1) > 1
    if not has_groups or getattr(args, "raft_group_number", None) is not None or is_launched():
        return
    try:
        raise SystemExit(launch_groups(sys.argv[1:], args))
    except ConfigError as error:
        parser.error(str(error))
    except RaftException as error:
        raise SystemExit(f"pyraft-fast: {error}") from None


def _complete(args: argparse.Namespace, port: int | None) -> tuple[Settings, list[str]]:
    """Add the file's values and the defaults. Returns the settings, and warnings about the file.

    `port` is the environment's, which replaces that of the address. Raises ConfigError.
    """
    default_folder = getattr(args, "raft_default_folder", None)
    if default_folder and "folder" not in args.raft_given:
        args.folder = default_folder
    file = None
    if args.raft_config is not None:
        file = directives.read_configuration(args.raft_config, args.raft_given, default_folder)
        _put(args, file.values)
        if "loglevel" in file.values:
            args.raft_given = {**args.raft_given, "loglevel": args.loglevel}
    elif not args.ensemble:
        args.nid = args.nid or getattr(args, "raft_default_id", None)
    if args.addr is None and not args.ensemble:  # a member of a cluster must say where it is
        args.addr = read_address(getattr(args, "raft_default_address", None) or LOCAL_ADDRESS)
    if args.addr is None:
        raise ConfigError(f"give the node an address, as in -a {LOCAL_ADDRESS}")
    if port is not None:
        host = "" if isinstance(args.addr, GuessedAddress) else args.addr.rpartition(":")[0]
        args.addr = read_address(f"{host}:{port}")
    args.ensemble_map = parse_ensemble(args.ensemble)
    if args.nid in (None, "HOSTNAME"):
        default = socket.gethostname() if args.nid else args.addr
        args.nid = choose_nid(default, args.addr, args.folder, args.ensemble_map)
    settings = Settings(args.nid, args.addr, args.ensemble_map, **settings_of(args))
    if file is None:
        return settings, []
    if (secret := directives.protect_peer_port(file, settings)) is not None:
        _put(args, {"cluster_secret": secret})
        settings.cluster_secret = secret
    directives.check_folder(file, settings)
    directives.warn_of_redis_data(file, settings)
    args.raft_redis_files = file.redis_files()
    for variable, names_set in VARIABLES.items():
        if variable in os.environ and any(map(file.values.get, names_set)):
            file.warnings.append(f"the file overrides {variable}; remove one of them")
    return settings, file.warnings


def _add_variables(args: argparse.Namespace) -> tuple[int | None, list[str]]:
    """Store the environment's settings as flags. Returns its port, if any, and warnings."""
    if is_under_dev():  # they may describe a real node, whose cluster ours must not join
        given = environment.given_in(os.environ)
        return None, [f"`dev` ignores {variable}; give its flag instead" for variable in given]

    flags = [*args.raft_given, *(() if args.raft_config is None else ["raft_config"])]
    values = environment.read_variables(os.environ, flags)
    port = values.pop("port", None)
    if port is not None and "addr" in values and parse_address(values["addr"]).port != port:
        raise ConfigError("PYRAFT_FAST_ADDRESS has another port than PYRAFT_FAST_PORT; unset that")
    _put(args, values)
    args.raft_given = {**args.raft_given, **values}
    return port, environment.misspelt_in(os.environ)


def _put(args: argparse.Namespace, values: Mapping[str, Any]) -> None:
    """Store settings in the parsed arguments. Those without a flag of ours are kept apart."""
    for name, value in values.items():
        if name in args.left_out or name in ("cluster_secret", "restrictions"):
            args.raft_configured = {**args.raft_configured, name: value}
        else:
            setattr(args, ATTRIBUTES.get(name, name), value)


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
    """Return the keyword arguments of RaftNode for the flags, their file and `VARIABLES`."""
    others = {"nid", "addr", "ensemble", *args.left_out}
    given = {
        name: getattr(args, ATTRIBUTES.get(name, name)) for name in SETTINGS if name not in others
    }
    given |= args.raft_configured
    for variable, (name, file) in VARIABLES.items():
        if variable in os.environ and given.get(name) is None and given.get(file) is None:
            if not trim(os.environ[variable]):
                raise ConfigError(f"{variable} is set but empty; give it a value or unset it")
            given[name] = os.environ[variable]
    return given


def is_described() -> bool:
    """Whether our own environment variables say which node this is."""
    names_set = {environment.VARIABLES[name] for name in environment.given_in(os.environ)}
    return not names_set.isdisjoint(("addr", "port", "raft_config"))


def flags_in(variable: str) -> list[str]:
    """Read a node's flags from an environment variable. Raises ConfigError if it has none."""
    try:
        flags = shlex.split(os.environ.get(variable, ""))
    except ValueError as error:
        raise ConfigError(f"{variable} in the environment cannot be read: {error}") from None
    if not flags and not is_described():
        raise ConfigError(
            f"the environment does not say which node this is: start the program with the node's "
            f'flags in {variable}, as in {variable}="-i 1 -a 127.0.0.1:5010"'
        )
    return flags
