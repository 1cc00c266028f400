"""Finds a command's handler, and keeps each sender's commands in order."""
