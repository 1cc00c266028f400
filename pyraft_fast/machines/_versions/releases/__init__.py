"""Describes one class of a program, in the terms that the catalog records.

release           a class on a node, with its instance and the views of its stores
class_chain       finds all versions of a machine, starting from its newest class
description       collects the facts about a class for the catalog
command_schemas   describes and compares the parameters and answers of commands
options           describes and compares what a record's class says beside its fields
first_defaults    keeps a new field's first default until all old items have it
"""
