"""Redis' commands on data, one module for each data type."""
