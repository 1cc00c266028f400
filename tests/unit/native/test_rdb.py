"""The codec of Redis' values against its twin. `make fuzz` tries many more inputs."""

from random import Random

from tests.fuzz.fuzz_rdb import difference


def test_the_codec_agrees_with_its_twin() -> None:
    rng = Random(1)
    for _ in range(200):
        assert not difference(rng)
