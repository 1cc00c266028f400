"""Settings, and the ways to give them: arguments, flags and files."""
