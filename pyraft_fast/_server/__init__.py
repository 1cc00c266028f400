"""The serving process, which talks to clients and holds the data."""
