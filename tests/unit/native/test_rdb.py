"""The codec of Redis' values against its twin. `make fuzz` tries many more inputs."""

from random import Random

from tests.fuzz.fuzz_rdb import decoded, difference


def test_the_codec_agrees_with_its_twin() -> None:
    rng = Random(1)
    for _ in range(200):
        assert not difference(rng)


def test_damaged_listpacks_mean_what_they_mean_to_the_twin() -> None:
    rng = Random(2)
    for _ in range(5000):
        assert not decoded(rng)
