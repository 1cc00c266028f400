"""Hints by which the server keeps a slow call or a large reply from delaying other clients."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from pyraft_fast._store.words import Words


@dataclass(frozen=True, slots=True)
class Pacing:
    """The part of a spec that tells, before a call runs, how much time and room it will take."""

    estimate_reply: Callable[[Any, Words], int] | None = None  # in bytes; see `reply_size`
    estimate_words_min: int = 2  # calls with fewer words are not estimated
    is_long: Callable[[Any, Words], bool] | None = None  # which reads to run in steps
    # Which calls of a read are sure to be quick, if it is not `fast`; see `data.quick_reads`.
    quick_if: Callable[[Any, Words], bool] | None = None
