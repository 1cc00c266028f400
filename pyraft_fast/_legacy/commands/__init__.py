"""What the built-in commands did at levels 1 to 4, for replaying old logs."""
