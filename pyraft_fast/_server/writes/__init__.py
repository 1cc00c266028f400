"""Gathers writes into batches, and proposes them."""
