"""The decorators that define the built-in commands. Each builds a spec, and adds it to `SPECS`:

    COMMANDS: Final = Commands("string")

    @COMMANDS.write("SETEX key seconds value", "2.0.0", "Sets a string that expires.")
    def do_setex(context: Context, words: Words) -> bool: ...

A decorator takes the syntax (see `syntax`), the Redis version that introduced the command, and a
summary. Its keywords are explained at the parts of the spec that they go into.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import update_wrapper
from typing import Any, Final

from pyraft_fast._commands.acl.permissions import CommandPermissions
from pyraft_fast._commands.admission import Admission
from pyraft_fast._commands.blocking import Blocking
from pyraft_fast._commands.declarations import GiveBack, HandlerDeclaration, Source, declare
from pyraft_fast._commands.documentation import Documentation
from pyraft_fast._commands.groups import Grouping
from pyraft_fast._commands.noop import NoOp, or_if_absent
from pyraft_fast._commands.pacing import Pacing
from pyraft_fast._commands.script_charges import Price, ScriptCharges
from pyraft_fast._commands.spec import CONNECTION, LOCAL, READ, SPECS, WRITE, CommandSpec, unbound
from pyraft_fast._commands.syntax import Keys, keys_of, limits_of
from pyraft_fast._native import _keyspace
from pyraft_fast._native._raw_text import TextReplies
from pyraft_fast._store.words import Handler, Words

# Programs get these commands wrapped. Their replies may be raw, or they work on lists and dicts.
_WRAPPED_GROUPS: Final = ("string", "hash", "list", "stream", "scripting", "generic", "tree")


@dataclass(frozen=True, slots=True)
class Subcommand:
    """An item of a decorator's `subcommands`. Its syntax begins with its own name, as in "GET key".

    It has its parent's kind, group and access. It also has its parent's `acl`, unless it states
    one, and is `inline`, `harmless` or `leaderless` if its parent is.
    """

    syntax: str
    summary: str
    function: Callable[..., object] = unbound
    words_max: int = 0
    acl: str | None = None
    key_flags: str = "RW update"
    lists_names: bool = False
    inline: bool = False
    harmless: bool = False
    leaderless: bool = False
    needs_data: bool = False

    def spec(
        self,
        parent: str,
        kind: str,
        docs: Documentation,
        permissions: CommandPermissions,
        admission: Admission,
    ) -> CommandSpec:
        """Its spec, given the name, kind and parts of its parent."""
        name, _, arguments = self.syntax.partition(" ")
        words_min, words_max = limits_of(self.syntax)  # its name is its parent's first argument
        parents_acl = permissions.acl or None
        return CommandSpec(
            f"{parent}|{name.lower()}",
            self.function,
            kind,
            words_min,
            self.words_max or words_max,
            keys=keys_of(self.syntax),
            source=Source.BUILT_IN,
            docs=Documentation(docs.group, docs.since, arguments, self.summary),
            permissions=CommandPermissions(
                access=permissions.access,
                acl=parents_acl if self.acl is None else self.acl,
                key_flags=self.key_flags,
                lists_names=self.lists_names,
            ),
            admission=Admission(
                inline=self.inline or admission.inline,
                harmless=self.harmless or admission.harmless,
                leaderless=self.leaderless or admission.leaderless,
                needs_data=self.needs_data,
            ),
        )


sub: Final = Subcommand  # short, so that most subcommands fit on a line


class Commands(dict[str, CommandSpec]):
    """The commands of one module, by name. COMMAND lists them under `group`."""

    def __init__(self, group: str) -> None:
        super().__init__()
        self.read = CommandDecorator(self, READ, group)
        self.write = CommandDecorator(self, WRITE, group)
        self.local = CommandDecorator(self, LOCAL, group)
        self.connection = CommandDecorator(self, CONNECTION, group)

    def table(self) -> dict[str, list[Any]]:
        """The commands as a handler table."""
        return {name: spec.entry for name, spec in self.items()}


class CommandDecorator:
    """Defines a module's commands of one kind, as `COMMANDS.write` does."""

    def __init__(self, commands: dict[str, CommandSpec], kind: str, group: str) -> None:
        self._commands = commands
        self._kind = kind
        self._group = group

    def __call__[HandlerT: Callable[..., Any]](
        self,
        syntax: str,
        since: str,
        summary: str,
        *,
        # CommandSpec
        words_max: int = 0,  # if the syntax does not show it
        keys: Keys | None = None,  # likewise
        level: int = 1,
        subcommands: Sequence[Subcommand] = (),
        values: slice | Callable[[Words], slice] | int | None = None,
        events: object = None,
        # Documentation
        group: str = "",  # if it is not the module's
        complexity: str = "",
        # CommandPermissions
        access: str | None = None,
        access_for: Callable[[Words], str] | None = None,
        find_keys: Callable[[Words], list[tuple[str, str]]] | None = None,
        pattern_option: Callable[[Words], str] | None = None,
        has_any_key: bool = False,
        lists_names: bool = False,
        runs_script: bool = False,
        key_flags: str = "RW update",
        is_use: bool = True,
        channels: slice | None = None,
        acl: str | None = None,
        fast: bool = False,
        # Admission
        at_once: bool = False,
        in_multi: bool = False,
        inline: bool = False,
        before_auth: bool = False,
        harmless: bool = False,
        leaderless: bool = False,
        before_joining: bool = False,
        needs_data: bool = False,
        gives_way: bool = False,
        grows: bool | Handler = True,
        prepare: Callable[[list[Any]], None] | None = None,
        # NoOp
        noop: Handler | None = None,
        noop_if: Callable[[Words], bool] | None = None,
        noop_words_min: int = 0,
        needs_key: bool = False,  # it changes nothing if its first key is absent
        # Blocking
        may_wait: bool = False,
        waits_if: Callable[[Words], bool] | None = None,
        give_back: GiveBack | None = None,
        # Pacing
        estimate_reply: Callable[[Any, Words], int] | None = None,
        estimate_words_min: int = 2,
        is_long: Callable[[Any, Words], bool] | None = None,
        quick_if: Callable[[Any, Words], bool] | None = None,
        # ScriptCharges
        price: Price | None = None,
        argument_steps: int = 0,
        pads: bool = False,
        pages: bool = False,
        # Grouping
        has_slot: bool = True,
        group_refusal: Callable[[Words], str] | None = None,
        keyspace: str = "",
        repeatable: bool = False,
        effects: Callable[[Words, list[Any], Any], Any] | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Return the decorator for one command."""
        name, _, arguments = syntax.partition(" ")
        name = name.lower()
        words_min, implied_max = limits_of(arguments)
        docs = Documentation(group or self._group, since, arguments, summary, complexity)
        permissions = CommandPermissions(
            access=access,
            access_for=access_for,
            find_keys=find_keys,
            pattern_option=pattern_option,
            has_any_key=has_any_key,
            lists_names=lists_names,
            runs_script=runs_script,
            key_flags=key_flags,
            is_use=is_use,
            channels=channels,
            acl=acl,
            fast=fast,
        )
        admission = Admission(
            at_once=at_once,
            in_multi=in_multi,
            inline=inline,
            before_auth=before_auth,
            harmless=harmless,
            leaderless=leaderless,
            before_joining=before_joining,
            needs_data=needs_data,
            gives_way=gives_way,
            grows=grows,
            prepare=prepare,
        )
        children = [one.spec(name, self._kind, docs, permissions, admission) for one in subcommands]

        def define(handler: HandlerT) -> HandlerT:
            answer = or_if_absent(handler, noop) if needs_key else noop
            self._add(
                CommandSpec(
                    name,
                    handler,
                    self._kind,
                    words_min,
                    words_max or implied_max,
                    keys=keys_of(arguments) if keys is None else keys,
                    subcommands={child.name.partition("|")[2]: child for child in children},
                    values=values,
                    events=events,
                    source=Source.BUILT_IN,
                    level=level,
                    for_programs=self._for_programs(handler, docs.group),
                    docs=docs,
                    permissions=permissions,
                    admission=admission,
                    no_op=NoOp(answer, noop_if, noop_words_min),
                    blocking=Blocking(may_wait, waits_if, give_back),
                    pacing=Pacing(estimate_reply, estimate_words_min, is_long, quick_if),
                    charges=ScriptCharges(price, argument_steps, pads, pages),
                    grouping=Grouping(has_slot, group_refusal, keyspace, repeatable, effects),
                )
            )
            return handler

        return define

    def _for_programs(self, handler: Callable[..., Any], group: str) -> Callable[..., Any] | None:
        """The wrapper that programs get, if they need one. A handler's commands all share it."""
        if group not in _WRAPPED_GROUPS:
            return None
        for spec in self._commands.values():
            if spec.function is handler:
                return spec.for_programs
        return update_wrapper(TextReplies(handler, _keyspace.run_built_in), handler, updated=())

    def _add(self, spec: CommandSpec) -> None:
        self._commands[spec.name] = SPECS[spec.name] = spec
        # By this, we recognize the function if a program gives it another name, or wraps it.
        declaration = HandlerDeclaration(source=Source.BUILT_IN, built_in=spec.name)
        declare(spec.function, declaration)
        if spec.for_programs is not None:
            declare(spec.for_programs, declaration)
