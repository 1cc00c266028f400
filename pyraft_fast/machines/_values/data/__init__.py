"""Handles data and single scalars, without regard to any annotation.

plain              converts data to and from msgpack and JSON
times              keeps the zones of times
standard_values    reduces a scalar to an equal one in its standard class or spelling
enum_translation   translates a member of one version of an enum to another version
enum_fallbacks     keeps the enum members that only another release knows
"""
