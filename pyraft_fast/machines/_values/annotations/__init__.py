"""Reads what an annotation says, before `building` chooses a codec for it.

hints         resolves quoted names, aliases and type variables
known_types   decides which types of Python and msgspec can be stored
limits        the limits in an annotation, such as `gt=0`
constraints   turns limits and validators into a function that checks values
"""
