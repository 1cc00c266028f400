"""The codecs of the less common types. Unlike those in `codecs`, they are not compiled.

rare_codecs         containers such as `deque`, and aliases that contain themselves
tagged              unions whose alternatives look alike, such as `UUID | str`
model_codecs        pydantic's models and dataclasses
opaque              types that only pydantic knows, such as `Path`
records_in_opaque   finds the records inside such a value, which have no codecs of their own
members             enums and literals with unusual values
two_formats         `Iterable`, `Generator`, `OrderedDict` and `object`
pseudo_scalar       the base of the codecs that count as scalars without msgspec's help
"""
