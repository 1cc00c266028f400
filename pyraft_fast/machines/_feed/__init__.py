"""The feed of a node's recent changes."""
