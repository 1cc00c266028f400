"""Registers a node's machines, and adds their commands to its handler table."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.spec import DeclaredVersion, Source, mark
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.upgrades import COMPUTED_STEP, NoPins
from pyraft_fast._commands.words import Handler, Words, arity_error
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Ask
from pyraft_fast.machines._classes.machine import Machine, NothingYet
from pyraft_fast.machines._classes.savepoints import OtherMachine
from pyraft_fast.machines._classes.shape import Method, Parameter, Shape, shape_of
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._execution.runner import CommandRun, GapScreen
from pyraft_fast.machines._feed.feed import Feed
from pyraft_fast.machines._state.attributes import reset_caches
from pyraft_fast.machines._state.tables import MachineTransaction, StoredFields, StoreView
from pyraft_fast.machines._values.arguments import Preparation
from pyraft_fast.machines._versions.catalog import checksum, entry_of
from pyraft_fast.machines._versions.lineage import Lineage, Release, classes_of
from pyraft_fast.machines._versions.registry import Registry

M = TypeVar("M", bound=Machine)
WATCHED_MAX: Final = 16  # items watched per blocked caller; beyond that, any change wakes it


class MachineHost(Protocol):
    """The node's interface for machines."""

    @property
    def store(self) -> Store:
        """The data of the node."""

    @property
    def random(self) -> random.Random:
        """The random generator of the running command."""

    @property
    def worker(self) -> Any:
        """Owner of the handler table."""


def changed_key(kind: type[Machine]) -> tuple[str, str]:
    """The key that is signaled when a machine changes. It cannot collide with a client's key."""
    return "machine", kind.machine_name


class Machines:
    """A node's machines. Every node adds them before it starts. `is_checked` has no effect."""

    def __init__(
        self, node: MachineHost, is_checked: bool = False, in_direct_read: Callable[[], bool] = bool
    ) -> None:
        self._node = node
        self._work = MachineTransaction(node.store)
        self._work.in_direct_read = in_direct_read
        self.feed = Feed(self._work)
        node.store.changes.on_replaced = self.feed.replaced
        self._executor = MachineExecutor(self._work, self._find_part)
        self.versions = self._executor.steps = Registry(self._work, self._executor)
        self._parts: dict[str, tuple[Lineage, dict[int, StoreView]]] = {}  # by title and version
        self._others: dict[int, Any] = {}  # by the id of each machine
        self._known: dict[type[Machine], Machine] = {}
        self.methods: dict[str, tuple[Method, str]] = {}  # the newest by name, and its pinned name

    def __contains__(self, kind: type[Machine]) -> bool:
        return kind in self._known

    def __iter__(self) -> Iterator[type[Machine]]:
        return iter(self._known)

    def add(self, *kinds: type[Machine]) -> None:
        """Add machines to the node. Raises ConfigError for an invalid class."""
        for kind in kinds:
            if not (isinstance(kind, type) and issubclass(kind, Machine)) or kind is Machine:
                raise ConfigError(f"{kind!r} is not a subclass of Machine")
            if kind in self._known:
                continue
            for other in self._known:
                if other.machine_name == kind.machine_name:
                    raise ConfigError(
                        f"{other.__qualname__} and {kind.__qualname__} are both called "
                        f"{kind.machine_name!r}: rename one of them, as in class "
                        f"{kind.__name__}(Machine, name='other')"
                    )
            self._add(kind)

    def _add(self, kind: type[Machine]) -> None:
        shapes = [shape_of(cls) for cls in classes_of(kind).values()]
        lineage = Lineage(self._work, [self._make(shape) for shape in shapes])
        self._known[kind] = lineage.newest.machine
        self.versions.add(lineage)
        for name, method in lineage.newest.methods.items():
            self.methods[name] = (method, method.pinned)
        releases = lineage.releases.values()
        self._executor.codes[COMPUTED_STEP] = 0
        for release in releases:
            self._executor.timer_writes.update(
                timer.name for timer in release.shape.timers.values()
            )
            self._others[id(release.machine)] = OtherMachine(release.machine)
            for part in (release.machine._fields, *release.tables.values()):
                self._parts.setdefault(part.title, (lineage, {}))[1][release.version] = part
        tables = [*lineage.newest.tables.values()]
        for name in dict.fromkeys(name for release in releases for name in release.methods):
            methods = {
                release.version: release.methods[name]
                for release in releases
                if name in release.methods
            }
            self._node.worker.handler[name] = self._entry(lineage, name, methods)
            if len(tables) == 1:
                for spelling in (name, methods[max(methods)].pinned):
                    self._node.store.databases.first_keys[spelling] = tables[0].data

    def _make(self, shape: Shape) -> Machine:
        """Create a machine and connect it to this node's stores."""
        kind, work = shape.kind, self._work
        machine = kind()
        title, key = kind.machine_name, changed_key(kind)
        fields = StoredFields(
            title, work, {**shape.fields, **shape.implicit}, shape.defaults, shape.inexact_defaults,
            shape.empties,
        )  # fmt: skip
        tables = {
            name: shape.table_classes[name](f"{title}.{name}", work, *forms)
            for name, forms in shape.tables.items()
        }
        for part in (fields, *tables.values()):
            part.key = key
            self._node.store.changes.on_expired[part.title] = part.expired
        for name, index in shape.indexes.items():
            vars(machine)[name] = index.over(tables[index.table])
        vars(machine).update(
            tables, _work=work, _fields=fields, _others=partial(self._other, title),
            _random=self._random,
        )  # fmt: skip
        reset_caches(machine)
        return machine

    def _random(self) -> random.Random:
        return self._node.random if self._work.captured is None else self._executor.random

    def _find_part(self, title: str) -> StoreView | None:
        """The part through which the class in charge sees a store."""
        found = self._parts.get(title)
        if found is None:
            return None
        lineage, parts = found
        return parts.get(lineage.active if len(lineage.releases) > 1 else lineage.newest.version)

    def remove_items(self, title: str, names: list[str]) -> None:
        """Remove items of a table as a write would, with or without its class. Raises TryAgain."""
        machine = title.partition(".")[0]
        if entry_of(self._work.databases, machine).is_frozen:
            raise TryAgain(f"{machine} is read-only while it is migrated")
        self._executor.store([[title, dict.fromkeys(names), {}, []]])

    def find(self, kind: type[M]) -> M:
        """This node's instance of a class. Raises ConfigError if it has none."""
        machine = self._known.get(kind)
        if machine is None:
            raise ConfigError(
                f"this node has no machine {kind.__name__}: list it when you create the node, as "
                f"in Node(..., machines=[{kind.__name__}])"
            )
        return machine  # type: ignore[return-value]

    def _other(self, caller: str, kind: type[Machine]) -> Machine:
        """`Machine.other`: the class that is in charge of the other machine's state."""
        work, lineages = self._work, self.versions.lineages
        lineage = lineages.get(kind.machine_name)
        if lineage is None or not work.is_exact:
            return self.find(kind)
        wanted, active = kind.machine_version or 1, lineage.active
        # While the other machine is rolled out, an unchanged caller names its new class on some
        # nodes and its old class on others. All of them must run the old one.
        least = min(wanted, lineages[caller].entry.needs.get(lineage.name, 1))
        if not least <= active <= wanted or active not in lineage.releases:
            raise TryAgain(
                f"'{work.command}' was not executed: it calls version {wanted} of {lineage.name}, "
                f"which has version {active}"
            )
        if work.is_write:
            lineage.check_writable(work.command)
            lineage.stamp(lineage.releases[active])
        if lineage.conflict and (lineage.is_computed or not work.is_write):
            raise TryAgain(f"'{work.command}' was not executed: {lineage.conflict}")
        machine = lineage.releases[active].machine
        return self._others[id(machine)] if lineage.is_computed else machine

    def submit_pinned(self, submit: Ask, words: list[Any]) -> Future:
        """Call `submit`, so that this program's call gets its own meaning or is refused."""
        (method, name), store = self.methods[words[0]], self._node.store
        pinned = [name, *words[1:]]
        if store.level >= rules.MACHINE_CATALOG or not method.is_write:
            return submit(pinned)
        # The cluster cannot pass this node's version, so it is enough that it has reached it.
        if getattr(store.agreement.commands.get(method.name), "version", 1) >= method.since:
            return submit(words)
        return _Fallback(submit, pinned, words)

    def reading(
        self, kind: type[M], look: Callable[[M], Any],
        patience: tuple[float | None, Any] | None = None,
    ) -> Callable[[], Any]:  # fmt: skip
        """A function that runs `look` on a machine like one of its reads.

        It raises TryAgain until all items have this class's version. With `patience`, the arguments
        of `Machine.wait`, it waits for that version instead, and items are converted on the fly.
        """
        machine, lineage = self.find(kind), self.versions.lineages[kind.machine_name]
        release = lineage.newest

        def admit(name: str) -> bool:
            if patience is not None and lineage.active < release.version:
                machine.wait(*patience)
            is_converting = patience is None and bool(lineage.entry.converting)
            has_conflict = lineage.conflict and lineage.version >= release.version
            if lineage.active != release.version or has_conflict or is_converting:
                raise TryAgain(lineage.conflict or f"{lineage.name} is not migrated yet")
            return lineage.stamp(release)

        run = CommandRun(
            self._work, machine, look.__name__, look, [], [], None, lambda value, _: value,
            lambda words, nothing: _waiting(lineage, run, None, words, nothing), True, admit,
        )  # fmt: skip
        return lambda: run.read([look.__name__])

    def _run(self, lineage: Lineage, release: Release, method: Method) -> CommandRun:
        def is_plain(one: Parameter) -> bool:
            return one.form.is_simple and (method.is_write or one.intake is None)

        def reply(value: Any, is_exact: bool) -> Any:
            if store.level < rules.EXACT_CALLS:
                return form.answer(value, is_exact)
            return form.reply(value, run.is_typed)

        form, store = method.answer, self._node.store
        executor = self._executor if method.is_write else None
        run = CommandRun(
            self._work, release.machine, method.name, method.positional,
            [param.form.kind if is_plain(param) else None for param in method.parameters],
            [_reader(method, parameter) for parameter in method.parameters],
            None if method.more is None else _reader(method, method.more),
            reply if form.has_replies else form.answer,
            lambda words, nothing: _waiting(lineage, run, executor, words, nothing),
            method.waits, partial(lineage.admit, release, method),
        )  # fmt: skip
        if method.is_write and release.version > 1:
            run.screen = _screen(method)
        return run

    def _preparing(
        self, lineage: Lineage, release: Release, method: Method
    ) -> Callable[[list[Any]], None] | None:
        """The gate's check of a new write's arguments, if it needs one."""
        intakes = [parameter.intake for parameter in method.parameters]
        preparation = Preparation(intakes, method.more.intake if method.more else None)
        prepare = partial(self._prepare, lineage, release, method, preparation)
        if preparation.has_checks:
            return prepare
        screen = _screen(method)
        return None if screen is None else partial(screen.prepare, prepare)

    def _prepare(
        self, lineage: Lineage, release: Release, method: Method, preparation: Preparation,
        words: list[Any],
    ) -> None:  # fmt: skip
        """Check the arguments of a new write, and complete them in `words`."""
        level, wanted = self._node.store.level, words[0].partition("@")[2]
        if wanted and not method.since <= int(wanted) <= release.version:
            if level < rules.MACHINE_CATALOG:
                return  # the log refuses pinned names
            raise lineage.mismatch(method.name, int(wanted), release.version)
        preparation.run(
            words, bool(wanted), level, max(level, release.level) >= rules.COMPLETE_VALUES
        )

    def _entry(self, lineage: Lineage, name: str, methods: dict[int, Method]) -> list[Any]:
        """The handler table's entry for a command, which `methods` has by version.

        The agreement chooses the version of a write. A read runs in the version of the state.
        """
        runs = {
            at: self._run(lineage, lineage.releases[at], method) for at, method in methods.items()
        }
        leasts = {at: method.least for at, method in methods.items()}
        is_write = any(method.is_write for method in methods.values())
        work = self._work

        def current(words: Words) -> CommandRun:
            active = lineage.active
            if lineage.conflict or active not in runs:
                error = lineage.refusal(name)
                if error is not None:
                    raise error
            if len(words) <= leasts[active] and "@" not in words[0]:
                raise arity_error(name)
            return runs[active]

        def handler_of(version: int) -> Handler:
            method, run, release = methods[version], runs[version], lineage.releases[version]

            def write(node: Any, words: Words) -> Any:
                if self._node.store.level < rules.DATABASES:  # machines have no stores yet
                    raise TryAgain(f"'{name}' was not executed: not all nodes are upgraded yet")
                return run.write(node, words)

            def dry_run(node: Any, words: Words) -> Any:
                if lineage.is_computed and not method.waits and name not in self._executor.idle:
                    return NotImplemented  # so that an ordinary write runs only once
                return self._executor.dry_run(current(words).dry_run, words)

            def read(node: Any, words: Words) -> Any:
                if work.is_open and work.in_direct_read():
                    return _in_between(work, current(words), words)
                return current(words).read(words)

            handler = write if method.is_write else read
            handler.__doc__ = method.help
            mark(
                handler, level=max(rules.DATABASES, release.level),
                codes=partial(release.shape.codes, method),
                may_wait=any(method.waits for method in methods.values()), machine=lineage.name,
                is_internal=any(method.is_internal for method in methods.values()),
                source=Source.MACHINE,
            )  # fmt: skip
            if method.is_write:
                mark(handler, idle=dry_run, grows=method.grows, applied=run.write)
                mark(handler, prepare=self._preparing(lineage, release, method))
            return handler

        if is_write:
            code = 1 + checksum([[at, lineage.releases[at].types[name]] for at in methods])
            for spelling in (name, *(method.pinned for method in methods.values())):
                self._executor.writes[spelling], self._executor.codes[spelling] = current, code
        earlier = {version: handler_of(version) for version in methods}
        version, newest = earlier.popitem()
        if is_write and lineage.newest.machine.machine_version:
            mark(newest, stated=DeclaredVersion(version, earlier))
        is_open = any(method.more is not None for method in methods.values())
        most = 0 if is_open else max(method.most for method in methods.values())
        return [newest, "we" if is_write else "r", min(leasts.values()), most]


def _in_between(work: MachineTransaction, run: CommandRun, words: Words) -> Any:
    """Run a signal handler's read, and let the read that it has interrupted go on."""
    command, is_write = work.command, work.is_write
    try:
        return run.read(words)
    finally:
        work.command, work.is_write, work.is_open = command, is_write, True


class _Fallback(Future):
    """A pinned call that is sent again without its pin if the cluster does not take pins yet."""

    def __init__(self, submit: Ask, pinned: list[Any], plain: list[Any]) -> None:
        super().__init__(plain)
        self._submit = submit
        self._source = submit(pinned)
        self.giver = self._source.giver
        self._source.add_done_callback(self._answered)

    def _answered(self, done: Future) -> None:
        source = self._submit([*self.cmd]) if isinstance(done.value, NoPins) else done
        self.follow(source, lambda value: value)


def _reader(method: Method, parameter: Parameter) -> Callable[..., Any]:
    """The parser of an argument while its command runs. A write's were checked before the log."""
    intake = parameter.intake
    return parameter.read if intake is None or method.is_write else intake.accept


def _screen(method: Method) -> GapScreen | None:
    """None if no argument of a command has a generated default."""
    forms, more = (
        [parameter.form for parameter in method.parameters],
        method.more.form if method.more else None,
    )
    is_needed = any(form.generated_gaps for form in (*forms, more) if form)
    return GapScreen(forms, more) if is_needed else None


def _waiting(
    lineage: Lineage, run: CommandRun, executor: MachineExecutor | None, words: Words,
    nothing: NothingYet,
) -> Wait:  # fmt: skip
    """Block the caller until an item that the command looked at changes.

    Identical writes, and writes in the same line, take turns. Each is tried on this node's data
    before it goes into the log. A read has no `executor`.
    """
    work, is_write = run.work, executor is not None
    if work.looks is None:
        kind = "write" if is_write else "read"
        raise CommandError(f"{run.name} has to wait: mark it @{kind}(waits=True)")
    keys = set(work.looks)
    if len(keys) > WATCHED_MAX:
        keys = {part.key for part in work.parts}
    if lineage.active < lineage.newest.version:
        keys.add(lineage.version_key)
    share = str(words) if nothing.line is None else (run.name, repr(nothing.line))
    return Wait(
        keys, nothing.seconds, run.answer(nothing.otherwise, work.is_exact), takes=is_write,
        room=lambda key, value: int(_finds(run, executor, words)), share=share,
    )  # fmt: skip


def _finds(run: CommandRun, executor: MachineExecutor | None, words: Words) -> bool:
    """Whether a blocked command could finish now."""
    try:
        answer = run.read(words) if executor is None else executor.dry_run(run.dry_run, words)
    except Exception:  # wake the caller, so that it gets the error
        return True
    return not isinstance(answer, Wait)
