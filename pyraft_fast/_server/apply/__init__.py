"""Applies committed entries to the data."""
