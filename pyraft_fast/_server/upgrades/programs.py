"""Lists the versions of write handlers that this process can run, and finds their functions.

The agreement may name another version of a handler than the newest, so a node offers all it has:

- the function in the handler table, which it prefers;
- the earlier versions that this function declares with `@version`;
- functions that were replaced at run time, because the log may still need them.

If an entry needs a version that is not among them, applying it raises `CannotApply`.

We compute all five fingerprints of a version, since the cluster may be at any level.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.declarations import as_written, declared
from pyraft_fast._commands.fingerprint import fingerprint, in_other_dialects
from pyraft_fast._commands.handlers.key_layouts import layout_of
from pyraft_fast._commands.handlers.signatures import HandlerSignature
from pyraft_fast._commands.handlers.specs import spec_for
from pyraft_fast._commands.reach import reach_of
from pyraft_fast._commands.sources.handlers import source_of
from pyraft_fast._commands.sources.lazy_imports import load_lazy_imports
from pyraft_fast._commands.spec import WRITE, CommandSpec
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.agreement import HandlerVersion, key_of
from pyraft_fast.errors import RaftException

logger = get_logger(__name__)

REPLACED_MAX: Final = 4  # replaced functions that are kept for each command
GUESSES_SHOWN: Final = 3
CURE: Final = (
    "Start the program that wrote the entry and stop it cleanly (Ctrl-C or SIGTERM), so that its "
    "commands need not run again. Or keep the earlier code next to the new, with @version for a "
    "handler or earlier=[...] for a machine"
)
Function = Callable[..., Any]
Definitions = Mapping[str, int]  # the checksums of the source that a handler depends on, by name


class CannotApply(RaftException):
    """This program cannot run entry `index` of the log as it ran before.

    `name` is the command that it lacks, if any. With `is_begun`, part of the entry is already
    applied, so only a snapshot can help. With `is_applied` too, all of it is.

    `cure` is the advice for the operator.
    """

    def __init__(
        self,
        text: str,
        index: int,
        name: str = "",
        is_begun: bool = False,
        is_applied: bool = False,
        cure: str = CURE,
    ) -> None:
        super().__init__(text)
        self.index = index
        self.name = name
        self.is_begun, self.is_applied = is_begun, is_applied
        self.cure = cure


def lacking(
    index: int, name: str, handler_version: HandlerVersion, is_begun: bool = False
) -> CannotApply:
    """The error for an entry with a command that this program does not have."""
    what = name if name.startswith("machine ") else f"handler {name!r}"
    text = (
        f"entry {index} of the log needs version {handler_version.version} of {what}, and "
        "this program does not have it"
        if handler_version.stated
        else f"entry {index} of the log needs handler {name!r} as it was then, and this "
        "program does not have it, or with other code"
    )
    return CannotApply(text, index, name, is_begun)


def has_command(keys: Iterable[str], name: str) -> bool:
    """Whether these keys include a command in any worker: "pay" or "2:pay" for the name "pay"."""
    return any(f":{key}".endswith(f":{name}") for key in keys)


def handler_version_of(function: Function, version: int, is_stated: bool) -> HandlerVersion:
    """Describe a version of a handler by its two older fingerprints, `code` and `reach`."""
    # A wrapper of ours supplies `codes`, so that the user's function counts and not the wrapper.
    codes = declared(function).codes
    code, reach = (fingerprint(function), reach_of(function)) if codes is None else codes()
    # With this option, the handler writes to the database that its client has selected. That
    # changes its effect, but the fingerprints leave our decorators out. So we add 1 to them, within
    # 32 bits and avoiding 0 (unknown).
    if reach and declared(function).in_callers_database:
        code, reach = code % (2**32 - 1) + 1, reach % (2**32 - 1) + 1
    return HandlerVersion(version, code, is_stated, reach)


def _offer_of(
    spec: CommandSpec, function: Function, version: int, is_stated: bool
) -> tuple[HandlerVersion, Definitions]:
    """Describe a version in full, with all its fingerprints and the positions of its keys.

    Also return the checksum of each definition that it depends on, so that `pyraft-fast versions`
    can say what was edited. Machines and stated versions are not compared by source, and have none.
    """
    if not spec.machine:  # the node's start has done this, unless the handler was added later
        load_lazy_imports([as_written(function)])
    handler_version = handler_version_of(function, version, is_stated)
    definitions: Definitions = {}
    if not (spec.machine or is_stated):
        source = source_of(as_written(function), _declarations(function))
        definitions = source.checksums_by_name
        handler_version = handler_version._replace(
            source=source.checksum, named_source=source.named_checksum
        ).with_full_source(source.full_checksum)
        if source.guesses:  # source that counts only because it might be used, as by `getattr`
            logger.warning(
                "handler %r gets code or values in a way that cannot be followed, so its code "
                "includes %s. It is refused while any of that differs between the nodes. To say "
                "yourself when it changes, give it @raft.version(1)",
                spec.name,
                ", and ".join(source.guesses[:GUESSES_SHOWN]),
            )

    # An earlier version may take its data keys in other arguments than the current one. `least` and
    # `most` bound the length of a call.
    if function is not spec.function:
        spec = spec_for(spec.name, function, WRITE, spec.words_min, spec.words_max)
    return handler_version._replace(layout=layout_of(spec)), definitions


def _declarations(function: Function) -> list[object]:
    """Return the options and typed parameters that our decorators have given a handler.

    They affect what it does, but the fingerprint of its source leaves our decorators out. So the
    caller adds them to it.
    """
    own = declared(function)
    found: list[object] = [bool(own.in_callers_database)]
    if own.adapter is not None:
        found += HandlerSignature(own.adapter.adapts).parameters
    return found


def _former(function: Function) -> Function | None:
    adapter = declared(function).adapter
    return None if adapter is None else adapter.former


class Functions:
    """All versions of the program's write handlers.

    A command's *key* is its name, with a prefix such as `2:` if an additional worker has it.
    """

    def __init__(self, worker_map: Mapping[int, Any]) -> None:
        self._worker_map = worker_map
        self._known: dict[str, list[tuple[HandlerVersion, Function]]] = {}  # preferred first
        self.definitions: dict[str, Definitions] = {}  # of each command's preferred function
        self._dialects: dict[HandlerVersion, list[HandlerVersion]] = {}  # see `_spellings`

    def scan(self) -> dict[str, tuple[HandlerVersion, ...]]:
        """Reread the handler tables, and return each command's versions, preferred first.

        A removed handler is no longer offered, but can still run log entries.
        """
        offers: dict[str, tuple[HandlerVersion, ...]] = {}
        for worker_offset, worker in list(self._worker_map.items()):
            for spec in worker.table.own_specs():
                if spec.write:  # reads need no agreement
                    key = key_of(worker_offset, spec.name)
                    offers[key] = self._register(key, spec)
        return offers

    def _register(self, key: str, spec: CommandSpec) -> tuple[HandlerVersion, ...]:
        """Record a command's current function, and return all its versions, preferred first."""
        function = spec.function
        known = self._known.setdefault(key, [])
        if known and known[0][1] is function:
            return tuple(handler_version for handler_version, _ in known)

        # It becomes one of the replaced functions.
        if (former := _former(function)) is not None:
            self._register(key, spec_for(spec.name, former, WRITE, spec.words_min, spec.words_max))

        stated = declared(function).stated
        if stated is None:
            handler_version, self.definitions[key] = _offer_of(spec, function, 1, False)
            now = [(handler_version, function)]
        else:
            self.definitions.pop(key, None)
            functions = {**stated.earlier, stated.number: function}
            now = [
                (_offer_of(spec, functions[number], number, True)[0], functions[number])
                for number in sorted(functions, reverse=True)
            ]

        before = [pair for pair in known if pair[0] not in dict(now)]
        known[:] = [*now, *before[:REPLACED_MAX]]
        return tuple(handler_version for handler_version, _ in known)

    def find(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """The function for this version of a command, or None."""
        known = self._known.get(key, ())
        # A stated version 1 would match any code, but these entries were written without it.
        former = _former(known[0][1]) if known else None
        if former is not None and any(
            handler_version in (one, one.with_full_source(0))
            for own, function in known
            if function is former
            for one in self._spellings(own, function)
        ):
            return former
        for own, function in known:
            if own.is_same(handler_version):
                return function
        for own, function in known:
            if own.version == handler_version.version and any(
                one.is_same(handler_version) for one in self._spellings(own, function)
            ):
                return function
        return None

    def has_code(self, key: str, theirs: HandlerVersion) -> bool:
        """Whether we have another node's version of a command with the same code as it has."""
        return any(
            one.version == theirs.version and one.has_code_of(theirs)
            for own, function in self._known.get(key, ())
            for one in self._spellings(own, function)
        )

    def _spellings(self, own: HandlerVersion, function: Function) -> Iterator[HandlerVersion]:
        """Yield one of our versions, and then as earlier releases may have described it."""
        yield own
        if own not in self._dialects:
            if (method := declared(function).method) is not None:
                pairs = method.former_codes()
            else:
                describe = partial(handler_version_of, function, own.version, own.stated)
                pairs = [(other.code, other.reach) for other in in_other_dialects(describe)]
            self._dialects[own] = [
                own._replace(code=code, reach=reach).with_full_source(own.full_source)
                for code, reach in pairs
            ]
        yield from self._dialects[own]

    def newest(self, key: str) -> Function | None:
        """The preferred function of a command."""
        known = self._known.get(key)
        return known[0][1] if known else None
