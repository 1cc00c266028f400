"""Code that only earlier releases need: their agreement levels, logs and module paths."""
