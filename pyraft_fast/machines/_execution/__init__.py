"""Runs a machine's commands, and turns a write into changes for the log."""
