"""The log on disk: writing it, recovering it and watching its files."""
