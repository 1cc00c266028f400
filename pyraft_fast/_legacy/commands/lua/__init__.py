"""The sandbox of scripts at levels 1 to 6. Scripts can tell any change to its files."""
