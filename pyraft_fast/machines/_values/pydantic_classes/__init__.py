"""Inspects pydantic's classes and runs their validators, for the programs that use pydantic.

    pydantic_internals   the only access to pydantic's internal attributes
    models               tells whether a class is a model, and what it declares
    validation           runs validators on arguments, and translates their errors
    immutable            the classes that only pydantic can store, and that cannot change

The codecs for these classes are in `special_codecs`.
"""
