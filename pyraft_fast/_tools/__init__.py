"""The subcommands of `pyraft-fast`."""
