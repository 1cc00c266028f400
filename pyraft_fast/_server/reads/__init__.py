"""Holds reads until the data are current enough, and runs them."""
