from collections.abc import Callable
from typing import Any, final

from pyraft_fast._native._deadlines import DeadlineTable

def learn_layouts(
    *,
    stored_list_kind: type,
    short_list: object,
    long_list: object,
    members: object,
    sorted_set: object,
    expiring_hash: object,
    tree: object,
    stream: object,
    group: object,
    consumer: object,
    delivery: object,
) -> None: ...
def find_aliases(data: dict[Any, Any], /) -> list[list[list[Any]]]: ...

@final
class StoreEncoder:
    def __init__(
        self, emit: Callable[[int, bytes], None], chunk_bytes_max: int, item_bytes_max: int, /
    ) -> None: ...
    def add_item(self, key: Any, code: int, plain: Any, deadline: int | None, /) -> None: ...
    def add_table(
        self,
        data: dict[Any, Any],
        deadlines: DeadlineTable,
        freeze: Callable[[Any, Any], tuple[int, Any]],
        /,
    ) -> None: ...
    def finish(self) -> None: ...
