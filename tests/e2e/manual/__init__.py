"""The manual's pages and examples, run as a reader would."""
