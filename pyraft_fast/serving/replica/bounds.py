"""The `limits` that the command path checks, in an object so that tests can lower them."""

from __future__ import annotations

from typing import Final

from pyraft_fast import limits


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
        self.unanswered_bytes_max = 2 * limits.COMMAND_BYTES_MAX


bounds: Final = Bounds()
