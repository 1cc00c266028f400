"""The limits that the command path checks, in an object so that tests can lower them."""

from __future__ import annotations

from typing import Final

from pyraft_fast._base import limits

SWEEP_SECONDS: Final = 0.05  # between checks for overdue commands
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


bounds: Final = Bounds()
