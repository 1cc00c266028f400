"""Tests of `_calling`, and of what all ways of calling have in common."""
