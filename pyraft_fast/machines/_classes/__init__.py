"""The base class of machines, and what a subclass may declare."""
