"""Access to the internal `__pydantic_*__` attributes of pydantic's classes and models.

Through them we load a stored model without running its validators again, and treat models and
pydantic's dataclasses alike. pydantic is imported only by the program, so `check_pydantic` runs
when the first codec for one of its classes is built.
"""

from functools import cache
from typing import Any, Final

PREFIX: Final = "__pydantic_"
# The slots that a model has besides its `__dict__`. Code that runs per value reads them by name.
FIELDS_SET: Final = "__pydantic_fields_set__"
EXTRA: Final = "__pydantic_extra__"
PRIVATE: Final = "__pydantic_private__"
SLOTS: Final = (FIELDS_SET, EXTRA, PRIVATE)
CLASS_ATTRIBUTES: Final = (
    "__private_attributes__",
    "__pydantic_core_schema__",
    "__pydantic_decorators__",
    "__pydantic_generic_metadata__",
    "__pydantic_post_init__",
    "__pydantic_root_model__",
    "__pydantic_serializer__",
    "__pydantic_validator__",
)


@cache
def check_pydantic() -> None:
    """Raise ImportError unless the installed pydantic has these attributes, and fills the slots."""
    import pydantic

    class Sample(pydantic.BaseModel, extra="allow"):
        number: int
        _note: str = "private"

    sample = Sample.model_validate({"number": 1, "other": 2})
    is_known = (
        all(hasattr(Sample, name) for name in (*CLASS_ATTRIBUTES, *SLOTS))
        and vars(sample) == {"number": 1}
        and getattr(sample, FIELDS_SET) is sample.model_fields_set
        and getattr(sample, EXTRA) == {"other": 2}
        and getattr(sample, PRIVATE) == {"_note": "private"}
    )
    if not is_known:
        raise ImportError(
            f"pyraft-fast cannot store the models of pydantic {pydantic.VERSION}; upgrade "
            "pyraft-fast, or install an earlier pydantic"
        )


def has_validator(cls: type) -> bool:
    """Whether pydantic validates the instances of a class."""
    return hasattr(cls, "__pydantic_validator__")


def validator_of(cls: Any) -> Any:
    """The `SchemaValidator` of a model or pydantic dataclass."""
    return cls.__pydantic_validator__


def serializer_of(value: Any) -> Any:
    """The `SchemaSerializer` for an instance of such a class."""
    return value.__pydantic_serializer__


def core_schema_of(cls: Any) -> Any:
    """The schema from which pydantic has built a class's validator and serializer."""
    return cls.__pydantic_core_schema__


def decorators_of(cls: Any) -> Any:
    """The methods that a class declares as validators and serializers."""
    return cls.__pydantic_decorators__


def config_of(cls: Any) -> Any:
    """The configuration of a model or pydantic dataclass."""
    return getattr(cls, "model_config", plain_config_of(cls))


def plain_config_of(cls: Any) -> Any:
    """The configuration of a dataclass or TypedDict, where `model_config` may be a field."""
    return getattr(cls, "__pydantic_config__", {})


def dataclass_fields_of(cls: Any) -> dict[str, Any]:
    """The `FieldInfo` by field of a pydantic dataclass. Empty for a plain one."""
    return getattr(cls, "__pydantic_fields__", {})


def private_attributes_of(cls: Any) -> Any:
    """The declarations of a model's private attributes, by name."""
    return cls.__private_attributes__


def generic_origin_of(cls: Any) -> Any:
    """`Page` for the model `Page[Order]`, and None for a class without parameters."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin")


def open_variables_of(hint: Any) -> tuple[Any, ...]:
    """The type variables that a generic model has yet to fill in. Empty for any other type."""
    metadata = vars(hint).get("__pydantic_generic_metadata__") if isinstance(hint, type) else None
    return tuple(metadata["parameters"]) if metadata else ()


def has_post_init(cls: Any) -> bool:
    """Whether a model has a `model_post_init`. pydantic adds one for private attributes."""
    return bool(cls.__pydantic_post_init__)


def is_root(cls: Any) -> bool:
    """Whether a class is a `RootModel`."""
    return getattr(cls, "__pydantic_root_model__", False)
