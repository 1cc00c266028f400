from pyraft_fast._commands.envelope cimport inner_command, inner_length, inner_name
