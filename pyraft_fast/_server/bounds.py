"""The limits on batches and clients that are checked for every command.

`_base.limits` explains the numbers. They are copied into one object, whose fields compiled code can
read as C integers and tests can still lower.
"""

from typing import Final

from pyraft_fast._base import limits
from pyraft_fast._base.thresholds import subscribe, thresholds

SWEEP_SECONDS: Final = 0.05  # between checks for overdue commands
# Commands time out a little before the promised limit, since only the next check notices that.
ANSWER_SECONDS: Final = limits.ANSWER_SECONDS_MAX - 4 * SWEEP_SECONDS


class Bounds:
    """Limits per batch and per client."""

    def __init__(self) -> None:
        self.batch_bytes_soft = limits.BATCH_BYTES_SOFT
        self.batch_commands_max = limits.BATCH_COMMANDS_SOFT
        self.batch_reads_max = limits.BATCH_READS_MAX
        self.due_bytes_max = limits.DUE_BYTES_MAX
        self.input_bytes_max = limits.INPUT_BYTES_MAX
        self.output_bytes_max = limits.OUTPUT_BYTES_MAX
        self.output_bytes_pause = limits.OUTPUT_BYTES_PAUSE
        self.pipeline_commands_max = limits.PIPELINE_COMMANDS_MAX
        self.reply_bytes_max = limits.REPLY_BYTES_MAX
        self.transaction_memory_bytes_max = limits.TRANSACTION_MEMORY_BYTES_MAX
        self.unanswered_bytes_max = 2 * limits.COMMAND_BYTES_MAX
        self.window_bytes_min = limits.WINDOW_BYTES_MIN
        subscribe(self._copy_thresholds)

    def _copy_thresholds(self) -> None:
        self.run_reads_max = thresholds.run_reads_max
        self.staged_clients_max = thresholds.staged_clients_max


bounds: Final = Bounds()
