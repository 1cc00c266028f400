"""Code that only earlier releases need: their agreement levels and logs."""
