"""The built-in commands of levels 1 to 4, for replaying old logs."""
