"""The description of one command, which nodes and clients share.

    @write
    def add(self, id: str, amount: int = 1) -> bool: ...

A client uses its `Method` to turn `orders.add("a", amount=3)` into the words
["orders.add", "a", 3]. A node uses it to parse those words, and to call the function with them.
"""

import inspect
from collections import defaultdict
from collections.abc import Callable, Mapping
from itertools import chain, repeat
from typing import Any, NamedTuple

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.machines._classes.machine import with_fresh_defaults
from pyraft_fast.machines._values.arguments import ArgumentIntake, WordReader
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.messages import WrongArgument
from pyraft_fast.machines._values.value_type import ValueType


class Parameter(NamedTuple):
    """A parameter of a command."""

    name: str
    form: ValueType
    reader: WordReader
    is_needed: bool  # it has no default
    intake: ArgumentIntake | None  # validates and completes arguments, if the type needs that
    former_name: str | None  # from its `Stored(name=...)`

    def parse_python(self, word: Any) -> Any:
        """Parse and validate an argument that comes from Python, and not from a Redis client."""
        parse = self.reader.read if self.intake is None else self.intake.accept
        is_from_python = True
        return parse(word, is_from_python)

    def parse_stored(self, word: Any) -> Any:
        """Like `parse_python`, for an argument that an earlier release may have put in a timer."""
        return self.parse_python(word) if self.intake is None else self.intake.accept_stored(word)


class Method(NamedTuple):
    """One command of a machine."""

    name: str  # as clients call it, in lower case
    function: Callable[..., Any]
    is_write: bool
    waits: bool  # it may call `self.wait`
    grows: bool  # it may need more memory, and so is refused at the memory limit
    parameters: tuple[Parameter, ...]
    more: Parameter | None  # its `*args`
    answer: ValueType
    signature: inspect.Signature
    since: int  # the first version of the machine in which it has this meaning
    keywords: tuple[str, ...]  # its last parameters, which Python callers must name
    is_internal: bool  # only the node's own program may call it
    skipped: tuple[range, ...]  # versions that it does not serve, in spite of `since`
    is_idle: bool  # its author says that most calls change nothing

    def serves(self, version: int) -> bool:
        """Whether the command means the same in `version`, which must not be a later one."""
        return self.since <= version and not any(version in gap for gap in self.skipped)

    @property
    def forms(self) -> list[ValueType]:
        """The types of its parameters."""
        return [parameter.form for parameter in (*self.parameters, self.more) if parameter]

    @property
    def pinned(self) -> str:
        """The name with the first version that has this meaning, as in "orders.add@2".

        A node refuses a call by that name if its command has another meaning.
        """
        first = self.since
        while not self.serves(first):
            first += 1
        return f"{self.name}@{first}"

    @property
    def numbers(self) -> dict[str, set[int]]:
        """The integer values of the enum members in its arguments and answer, by member name.

        Several enums may have a member of one name. The set is empty if none is an integer.
        """
        numbers: dict[str, set[int]] = defaultdict(set)
        for cls in {cls for form in (*self.forms, self.answer) for cls in form.traits.enums}:
            for name, member in cls.__members__.items():
                numbers[name] |= {member.value} if isinstance(member.value, int) else set()
        return numbers

    @property
    def least(self) -> int:
        """The minimum number of arguments."""
        parameters = self.parameters
        count = len(parameters)
        while count and not parameters[count - 1].is_needed:
            count -= 1
        return count

    @property
    def most(self) -> int:
        """The maximum number of arguments, or 0 with `*args`, as in the handler table.

        A method without parameters has 0 too. Only `more` tells the two cases apart.
        """
        return 0 if self.more is not None else len(self.parameters)

    @property
    def help(self) -> str:
        """The text for COMMAND DOCS: the syntax and the first line of the docstring."""
        names = [parameter.name for parameter in self.parameters]
        words = [*names[: self.least], *(f"[{name}]" for name in names[self.least :])]
        words += [] if self.more is None else [f"[{self.more.name} ...]"]
        first = (self.function.__doc__ or "").strip().partition("\n")[0]
        line = " ".join([self.name.upper(), *words])
        return f"`{line}`: {first or 'A command of this program.'}"

    @property
    def positional(self) -> Callable[..., Any]:
        """The function, changed to take even its keyword-only parameters by position."""
        function = with_fresh_defaults(self.function)
        keywords = self.keywords
        count = 1 + len(self.parameters) - len(keywords)  # the 1 is for `self`

        def call(*args: Any) -> Any:
            return function(*args[:count], **dict(zip(keywords, args[count:], strict=False)))

        return call if keywords else function

    def with_types(self, replace: Callable[[ValueType], ValueType]) -> Method:
        """Return a copy with other forms, to encode arguments and answers as old levels do."""
        parameters = tuple(one._replace(form=replace(one.form)) for one in self.parameters)
        more = self.more and self.more._replace(form=replace(self.more.form))
        return self._replace(parameters=parameters, more=more, answer=replace(self.answer))

    def bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        """Match a call's arguments with the parameters. Raises WrongArgument."""
        try:
            return self.signature.bind(*args, **kwargs)
        except TypeError as error:
            raise WrongArgument(f"{self.name}: {error}") from None

    def check_loggable(self, words: list[Any]) -> None:
        """Raise WrongArgument for the word of an argument that the log cannot hold."""
        for word, form in zip(words[1:], chain(self.forms, repeat(self.forms[-1])), strict=False):
            try:
                encode(word)
            except OverflowError:
                raise WrongArgument(f"{form.where} has an int of more than 64 bits") from None
            except UnicodeEncodeError:
                raise WrongArgument(f"{form.where} has a str with a lone surrogate") from None

    def words(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], is_stored: bool = False
    ) -> list[Any]:
        """A call from Python as the words of a command. Raises WrongArgument.

        The words end with the last argument that is given, since an older node may lack the later
        parameters. With `is_stored`, which is for timers, a call that skips a parameter or passes a
        keyword-only one gets all remaining defaults too. Any other timer stores no defaults, and
        gets those of the release that runs it.
        """
        # In an old entry, a method without parameters ignores any arguments.
        takes_any = self.more is not None or not (self.most or entry_allows(WHOLE_VALUES))
        has_valid_count = self.least <= len(args) and (takes_any or len(args) <= self.most)
        if kwargs or self.keywords or not has_valid_count:  # binding is slow, so we avoid it
            bound = self.bind(args, kwargs)
            args = bound.args
            if bound.kwargs:  # an earlier parameter was left out, or some are keyword-only
                names = list(self.signature.parameters)
                last_given = max(map(names.index, bound.kwargs))
                bound.apply_defaults()
                args = (*bound.args, *bound.kwargs.values())
                if not is_stored:
                    args = args[: last_given + 1]

        forms = [parameter.form for parameter in self.parameters]
        if self.more is not None:
            forms += [self.more.form] * (len(args) - len(forms))
        return [self.name, *(form.word(arg) for form, arg in zip(forms, args, strict=False))]
