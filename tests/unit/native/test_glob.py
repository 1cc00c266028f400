"""Glob patterns against their plain twin, and how much work they may cost."""

from random import Random

import pytest

from pyraft_fast._native._glob import Glob
from pyraft_fast.errors import CommandError
from tests.fuzz.fuzz_glob import difference
from tests.support.samples import sample

WORD = "a" * 1000
HOSTILE = [b"*" + b"a" * 400 + b"b", b"*" + b"?" * 400 + b"b", b"*" + b"[ab]" * 90 + b"c"]


@pytest.mark.parametrize("seed", sample(1, range(4)))
def test_patterns_agree_with_the_twin(seed: int) -> None:
    rng = Random(seed)
    for number in range(5000):
        assert not difference(rng), f"seed {seed}, input {number}"


def test_a_star_gives_back_only_what_a_later_one_does_not_take() -> None:
    """Twenty stars against a word that does not match, with no spare work budget."""
    glob = Glob(b"a*" * 20 + b"b", 0)
    assert not glob.fits(WORD)
    assert glob.fits(WORD + "b")


@pytest.mark.parametrize("pattern", [b"*", b"a*", b"*a", b"*aaa*", b"?*[a-c]", b"*b*"])
def test_work_in_proportion_to_the_words_is_free(pattern: bytes) -> None:
    glob = Glob(pattern, 0)
    for size in (1, 10, 1000, 100_000):
        glob.fits("a" * size)
    assert glob.spare == 0


@pytest.mark.parametrize("pattern", HOSTILE)
def test_all_words_share_the_work_budget_of_a_pattern(pattern: bytes) -> None:
    glob = Glob(pattern, 1_000_000)
    fitted = 0
    with pytest.raises(CommandError, match="takes too long"):
        for _ in range(100):
            assert not glob.fits(WORD)
            fitted += 1
    assert 0 < fitted < 10
    assert glob.spare == 0
    with pytest.raises(CommandError, match="takes too long"):
        glob.fits(WORD)
    assert not glob.fits("b")


@pytest.mark.parametrize("pattern", [b"*" * 100_000 + b"b", b"[" + b"b" * 100_000, b"*" * 99_999])
def test_a_long_pattern_is_charged_for_the_part_that_is_scanned(pattern: bytes) -> None:
    glob = Glob(pattern, 250_000)
    with pytest.raises(CommandError, match="takes too long"):
        for _ in range(5):
            glob.fits("a")


def test_a_long_pattern_costs_short_words_little() -> None:
    glob = Glob(b"a" * 1_000_000, 0)
    for _ in range(1000):
        assert not glob.fits("aaa")


def test_only_words_and_bytes_are_taken() -> None:
    for wrong in (None, b"a", 5):
        with pytest.raises(TypeError):
            Glob(b"*", 1).fits(wrong)  # type: ignore[arg-type]
        if wrong != b"a":
            with pytest.raises(TypeError):
                Glob(wrong, 1)  # type: ignore[arg-type]
