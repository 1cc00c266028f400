"""Tasks whose exceptions stop the process at once."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any


def spawn(
    work: Coroutine[Any, Any, None], crash: Callable[[BaseException], None]
) -> asyncio.Task[None]:
    """Run `work` as a task, which the caller must keep. Its exception goes to `crash`.

    A task's callbacks run only in the loop's next iteration. By then a turn could have acted on
    whatever the exception left half done.
    """

    async def guarded() -> None:
        try:
            await work
        except Exception as error:
            crash(error)

    task = asyncio.get_running_loop().create_task(guarded())
    task.add_done_callback(lambda _: work.close())  # in case it was cancelled before it began
    return task
