"""The private names of asyncio that we use. If one is missing, this module fails to import."""

import asyncio
from typing import Final

# Returns None outside a loop, where the public function would raise on each call from a thread.
loop_or_none: Final = asyncio._get_running_loop
# With these, `_commands.running_loop` chooses the loop and the task that a command sees.
set_running_loop: Final = asyncio._set_running_loop
enter_task: Final = asyncio._enter_task
leave_task: Final = asyncio._leave_task
