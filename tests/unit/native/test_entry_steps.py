"""Unpacking a value in steps gives the same value, or the same error, as unpacking it at once."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyraft_fast._native._entry import StepDecoder, packb, unpackb
from pyraft_fast.errors import InvariantError, ProtocolError

PLAIN = st.recursive(
    st.none() | st.booleans() | st.text() | st.binary(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text() | st.integers(0, 9), inner),
    max_leaves=20,
)
SHORT = st.integers(-(2**63), 2**64 - 1) | st.text(max_size=3) | st.lists(st.none(), max_size=2)
LONG = st.lists(SHORT, min_size=16, max_size=20) | st.dictionaries(
    st.integers(0, 1000), SHORT, min_size=16, max_size=20
)


def stepped(data: bytes, most: int) -> Any:
    """The value, or the text of the error."""
    try:
        steps = StepDecoder(data)
        while steps.step(most):
            pass
        return steps.value
    except ProtocolError as error:
        return str(error)


def at_once(data: bytes) -> Any:
    try:
        return unpackb(data)
    except ProtocolError as error:
        return str(error)


@settings(deadline=None)
@given(PLAIN | LONG, st.integers(1, 20))
def test_decoding_in_steps_gives_the_same_value(value: Any, most: int) -> None:
    data = packb(value)
    assert repr(stepped(data, most)) == repr(at_once(data)) == repr(value)


@settings(deadline=None)
@given(PLAIN | LONG, st.integers(1, 20), st.data())
def test_decoding_in_steps_gives_the_same_errors(value: Any, most: int, data: Any) -> None:
    whole = packb(value)
    cut = data.draw(st.integers(0, len(whole)))
    put = data.draw(st.binary(max_size=3))
    for bad in (whole[:cut], whole + put, whole[:cut] + put + whole[cut + 1 :]):
        assert repr(stepped(bad, most)) == repr(at_once(bad))


@pytest.mark.parametrize(
    "bad", [b"", b"\xdd", b"\xdd\xff\xff\xff\xff", b"\xdf\xff\xff\xff\xff\x01", b"\xde\0\1\xc0\0",
            b"\xdc\0\2\1", b"\xde\0\1\1", b"\xc1"]
)  # fmt: skip
def test_a_length_beyond_the_data_is_refused(bad: bytes) -> None:
    assert stepped(bad, 1) == at_once(bad)
    assert isinstance(at_once(bad), str)


def test_a_step_takes_no_more_than_it_may() -> None:
    steps = StepDecoder(packb(list(range(50))))
    assert [steps.step(20), steps.step(0), steps.step(20)] == [True] * 3
    with pytest.raises(InvariantError, match="when it is whole"):
        assert steps.value
    assert steps.step(20) is False
    assert steps.value == list(range(50))
    assert steps.step(20) is False


def test_the_bytes_stay_until_the_end() -> None:
    data = bytearray(packb(["x" * 40] * 40))
    steps = StepDecoder(data)
    with pytest.raises(BufferError):
        data.clear()
    del steps
    data.clear()
