"""CONFIG: show and change a node's settings, along with Redis' own parameters."""

from collections.abc import Mapping
from copy import copy
from typing import Any, Final

from pyraft_fast._base.limits import SCRIPT_STEPS_MAX
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin import log_level
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.parameters import (
    ALIASES,
    PARAMETERS,
    ConfigParameter,
    read_script_steps,
)
from pyraft_fast._commands.admin.shared_settings import (
    SENTINEL_CLIENTS,
    SHARED,
    has_sentinel_clients,
)
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._config.settings import SETTINGS, Setting, Settings
from pyraft_fast._security.files import check_change
from pyraft_fast._store.script_limits import BASE_STEPS, base_steps
from pyraft_fast._store.words import (
    Reply,
    Words,
    glob,
    option,
    syntax_error,
)
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Map, Status

COMMANDS: Final = Commands("server")
HELP: Final = """\
CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
GET <pattern>
    Return parameters matching the glob-like <pattern> and their values.
SET <directive> <value>
    Set the configuration <directive> to <value>.
RESETSTAT
    Reset statistics reported by the INFO command.
REWRITE
    Rewrite the configuration file.
HELP
    Prints this help."""
OWN: Final = {setting.config: name for name, setting in SETTINGS.items() if setting.config}


SUBCOMMANDS: Final = (
    sub("GET parameter ...", "Returns settings.", acl=ADMIN, inline=True),
    sub("SET parameter value ...", "Changes settings.", acl=ADMIN),
    sub("RESETSTAT", "Resets the counters of INFO.", acl=ADMIN),
    sub("REWRITE", "Refused; settings are not written to a file.", acl=ADMIN),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.local(
    "CONFIG <GET|SET|RESETSTAT> [argument ...]",
    "2.0.0",
    "Reads or changes settings.",
    acl="",
    leaderless=True,
    subcommands=SUBCOMMANDS,
)
def do_config(node: AdminHost, words: Words) -> Reply | Future:
    COMMANDS["config"].subcommand_in(words)  # checks the name and the number of words
    name = option(words[1])
    if name == "GET":
        return _get(node, words[2:])
    if name == "SET":
        return _set(node, words[2:])
    if name == "RESETSTAT":
        node.engine.status.reset_stats()
        return True
    if name == "HELP":
        return [Status(line) for line in HELP.splitlines()]
    if node.settings.config_file:
        raise CommandError(f"a node does not rewrite {node.settings.config_file}; edit it")
    raise CommandError("The server is running without a config file")


def _get(node: AdminHost, patterns: Words) -> Map:
    shown = show_settings(node.settings, node.command_gate.router is not None)
    shown[BASE_STEPS] = str(base_steps(node.store.databases) or SCRIPT_STEPS_MAX)
    shown[SENTINEL_CLIENTS] = "yes" if has_sentinel_clients(node.store) else "no"
    found: dict[str, str] = {}
    for pattern in map(str, patterns):
        if pattern.lower() in shown:
            found[pattern] = shown[pattern.lower()]
        else:
            fits = glob(pattern.lower())
            found |= {name: text for name, text in shown.items() if fits(name)}
    return Map(found)


def _set(node: AdminHost, words: Words) -> Future | bool:
    if len(words) % 2:
        raise syntax_error()
    wanted: dict[str, str] = {}
    for name, text in zip(words[::2], words[1::2], strict=True):
        if str(name).lower() in wanted:
            raise _refusal(str(name).lower(), "duplicate parameter")
        wanted[str(name).lower()] = str(text)
    shared = {OWN[name]: text for name, text in wanted.items() if OWN.get(name) in SHARED}
    if BASE_STEPS in wanted:
        shared[BASE_STEPS] = _read_base_steps(wanted.pop(BASE_STEPS))
    if SENTINEL_CLIENTS in wanted:
        shared[SENTINEL_CLIENTS] = wanted.pop(SENTINEL_CLIENTS).lower()
        if shared[SENTINEL_CLIENTS] not in ("yes", "no"):
            raise _refusal(SENTINEL_CLIENTS, "argument must be 'yes' or 'no'")
    _keep_shared_certificates(node, wanted)
    _read_changes(node.settings, wanted)  # so that nothing invalid gets into the log
    sharing = node.store.changes.share(shared) if shared and node.store.changes.share else None
    if sharing is None:
        if only_shared := shared.keys() - SHARED:
            raise _refusal(min(only_shared), "send it to a node that takes writes")
        change_settings(node.settings, wanted)
        return True

    def finish(result: object) -> object:
        rest = {name: text for name, text in wanted.items() if OWN.get(name) not in SHARED}
        try:
            if result is True:
                change_settings(node.settings, rest)
        except CommandError as error:
            return error
        return result

    answer = Future(words)
    answer.follow(sharing, finish)
    return answer


def _keep_shared_certificates(node: AdminHost, wanted: Mapping[str, str]) -> None:
    """Raise CommandError for other TLS files if there are links, which would keep the old ones."""
    settings = node.settings
    if not (settings.tls_cluster or (settings.tls_port and node.get_peers())):
        return
    shown = settings.shown()
    for name, text in wanted.items():
        if name.startswith("tls-") and name.endswith("-file") and text != shown.get(name, text):
            raise _refusal(name, "nodes use it too: change the file itself, which is reloaded")


def _read_base_steps(text: str) -> str:
    """It has no flag and no value of one node, since all must stop a script at the same point."""
    try:
        return read_script_steps(text)
    except ConfigError as error:
        raise _refusal(BASE_STEPS, str(error)) from None


def show_settings(settings: Settings, is_grouped: bool = False) -> dict[str, str]:
    """Every parameter that CONFIG knows, with its value as a string."""
    theirs = {name: parameter.value for name, parameter in PARAMETERS.items()} | settings.hints
    is_grouped = is_grouped or settings.group_number is not None
    theirs["cluster-enabled"] = "yes" if is_grouped else "no"
    older = {older: theirs[name] for older, name in ALIASES.items()}
    return {**theirs, **older, **settings.shown(), log_level.NAME: log_level.show()}


def change_settings(settings: Settings, wanted: Mapping[str, str]) -> None:
    """Change settings at run time, either all of them or none. Raises CommandError."""
    own, hints = _read_changes(settings, wanted)
    for name, value in own.items():
        setattr(settings, name, value)
    settings.hints.update(hints)
    if log_level.NAME in wanted:
        log_level.logger.setLevel(log_level.read(wanted[log_level.NAME]))
    settings.on_change()


def _read_changes(
    settings: Settings, wanted: Mapping[str, str]
) -> tuple[dict[str, object], dict[str, str]]:
    """The new values of our settings and of Redis' parameters. Raises CommandError."""
    shown = show_settings(settings)
    for name in wanted:
        if name not in shown:
            raise CommandError(
                f"Unknown option or number of arguments for CONFIG SET - '{name[:128]}'"
            )
    own: dict[str, Any] = {}
    hints: dict[str, str] = {}
    for name, text in wanted.items():
        try:
            if text == shown[name]:
                continue
            if name in PARAMETERS or name in ALIASES:
                today = ALIASES.get(name, name)
                hints[today] = _read_redis_parameter(PARAMETERS[today], text)
            elif name in OWN:
                own[OWN[name]] = _read_setting(settings, OWN[name], text)
            elif name == log_level.NAME:
                log_level.read(text)
            else:  # the port
                raise _needs_restart(SETTINGS["addr"])
        except ConfigError as error:
            raise _refusal(name, str(error)) from None
    _check_files(settings, own)
    return own, hints


def _check_files(settings: Settings, own: Mapping[str, object]) -> None:
    """Raise CommandError if the new certificates are unusable."""
    for name in [name for name in own if name.startswith("tls_")]:
        wanted = copy(settings)
        for other, value in own.items():
            setattr(wanted, other, value)
        try:
            check_change(wanted)
        except ConfigError as error:
            raise _refusal(SETTINGS[name].config, str(error)) from None


def _read_redis_parameter(parameter: ConfigParameter, text: str) -> str:
    value = parameter.read(text)
    if parameter.reason and value != parameter.value:
        raise ConfigError(parameter.reason)
    return value


def _read_setting(settings: Settings, name: str, text: str) -> object:
    setting = SETTINGS[name]
    if name == "output_limits":  # the other classes keep their limits
        text = f"{settings.output_limits} {text}"
    value = setting.read(text)
    if not setting.changes and value != getattr(settings, name):
        raise _needs_restart(setting)
    return value


def _needs_restart(setting: Setting) -> ConfigError:
    if setting.config == "requirepass":
        return ConfigError("start the node with --requirepass-file, and edit that file")
    return ConfigError(f"it can't change while the node runs; start it with {setting.flag}")


def _refusal(name: str, reason: str) -> CommandError:
    return CommandError(
        f"CONFIG SET failed (possibly related to argument '{name[:128]}') - {reason}"
    )
