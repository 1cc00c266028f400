"""Describes stored types as plain data, and compares two such descriptions.

schema              describes the types of a machine's state
labels              records what the program's names stand for in the stored data
alignment           prepares two descriptions that say the same in different ways
losses              the strict comparison, and the kinds of loss
evolution           the comparison that allows the changes which need no migration
annotation_advice   quotes the `Stored` annotation that would resolve a loss
stored_paths        finds the values at each path of a stored item, by its description
"""
