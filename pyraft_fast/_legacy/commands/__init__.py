"""The built-in commands and scripts as they were at levels 1 to 7, for replaying old logs."""
