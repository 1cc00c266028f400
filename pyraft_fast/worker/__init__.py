"""Workers and their handler tables, under pyraft's module paths."""
