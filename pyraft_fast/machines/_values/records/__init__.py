"""Inspects record classes and their instances, so that one codec can handle all kinds of them.

Dataclasses, attrs, msgspec and pydantic each describe a class in their own way.

    record_fields           the fields of a class, with their types and defaults
    class_behaviour         the other facts about a class, such as its hook, or that it is frozen
    round_trip_checks       refuses records that would not come back from their fields alone
    hooks                   makes a record from its stored fields, and runs its hook
    withheld                stands in for the attributes that a hook has failed to compute
    undeclared_attributes   finds the attributes that are not fields
    equality                compares values where `==` alone is not enough
    iterators               replaces the iterators in records and containers with lists
    carried_fields          lets a caller send back the fields that its own class lacks
    by_identity             attaches facts to a record without changing it
"""
