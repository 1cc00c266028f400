"""Handles stored values whose classes have gained or lost fields since they were written.

    places           names the types inside an annotation by paths, such as ".lines[].note"
    walk             finds each record in a value, with its data and its path
    unknown_fields   keeps the fields that another release has stored
    rewriting        brings a stored value up to date with its class

`_versions` decides which changes of a class are allowed.
"""
