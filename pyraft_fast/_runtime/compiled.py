"""`mypyc_attr` for the modules that mypyc compiles, without a run-time dependency.

`mypyc_attr(allow_interpreted_subclasses=True)` lets Python classes inherit from a compiled class.
The simulator does that to inspect each step.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr as mypyc_attr
else:

    def mypyc_attr[T](**_: object) -> Callable[[T], T]:
        """Return a decorator that does nothing."""
        return lambda cls: cls
