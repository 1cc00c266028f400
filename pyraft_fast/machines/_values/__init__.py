"""Checks, encodes and decodes the values of a type."""
