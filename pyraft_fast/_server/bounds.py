"""The limits that the command path checks, in an object so that tests can lower them."""

from __future__ import annotations

from typing import Final

from pyraft_fast import _limits

SWEEP_SECONDS: Final = 0.05  # between checks for overdue commands
ANSWER_SECONDS: Final = _limits.ANSWER_SECONDS_MAX - 4 * SWEEP_SECONDS


class Bounds:
    """Limits per batch and per client."""

    def __init__(self) -> None:
        self.batch_bytes_soft = _limits.BATCH_BYTES_SOFT
        self.batch_commands_max = _limits.BATCH_COMMANDS_SOFT
        self.batch_reads_max = _limits.BATCH_READS_MAX
        self.due_bytes_max = _limits.DUE_BYTES_MAX
        self.input_bytes_max = _limits.INPUT_BYTES_MAX
        self.output_bytes_max = _limits.OUTPUT_BYTES_MAX
        self.output_bytes_pause = _limits.OUTPUT_BYTES_PAUSE
        self.pipeline_commands_max = _limits.PIPELINE_COMMANDS_MAX
        self.reply_bytes_max = _limits.REPLY_BYTES_MAX
        self.transaction_memory_bytes_max = _limits.TRANSACTION_MEMORY_BYTES_MAX
        self.unanswered_bytes_max = 2 * _limits.COMMAND_BYTES_MAX
        self.window_bytes_min = _limits.WINDOW_BYTES_MIN


bounds: Final = Bounds()
