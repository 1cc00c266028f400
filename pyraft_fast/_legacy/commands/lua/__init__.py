"""The sandbox of scripts at levels 1 to 7. Scripts can tell any change to its files."""
