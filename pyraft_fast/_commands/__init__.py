"""The built-in commands, their specs, and the state that they work on."""
