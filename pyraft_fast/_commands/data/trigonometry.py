"""Sine, cosine and arcsine that give bit-identical results on every machine.

C's versions vary between processors and libraries, but stored values must not. These use only
addition, multiplication, division and square roots, which IEEE 754 defines exactly. The polynomials
come from fdlibm (k_sin.c, k_cos.c, e_asin.c), and the error is below 2 ulp.
"""

# fdlibm's notice:
#
# Copyright (C) 1993 by Sun Microsystems, Inc. All rights reserved.
#
# Developed at SunSoft, a Sun Microsystems, Inc. business.
# Permission to use, copy, modify, and distribute this
# software is freely granted, provided that this notice
# is preserved.

from math import copysign, pi, remainder, sqrt
from typing import Final

_HALF_PI: Final = pi / 2
_QUARTER_PI: Final = pi / 4
_HALF_PI_REST: Final = 6.123233995736766e-17  # the part of pi/2 that a double cannot hold


def _sin(x: float) -> float:
    """The sine, for x from -pi/4 to pi/4."""
    z = x * x
    r = 8.33333333332248946124e-03 + z * (
        -1.98412698298579493134e-04
        + z
        * (
            2.75573137070700676789e-06
            + z * (-2.50507602534068634195e-08 + z * 1.58969099521155010221e-10)
        )
    )
    return x + z * x * (-1.66666666666666324348e-01 + z * r)


def _cos(x: float) -> float:
    """The cosine, for x from -pi/4 to pi/4."""
    z = x * x
    r = z * (
        4.16666666666666019037e-02
        + z
        * (
            -1.38888888888741095749e-03
            + z
            * (
                2.48015872894767294178e-05
                + z
                * (
                    -2.75573143513906633035e-07
                    + z * (2.08757232129817482790e-09 - z * 1.13596475577881948265e-11)
                )
            )
        )
    )
    half = 0.5 * z
    rest = 1.0 - half
    return rest + ((1.0 - rest - half) + z * r)


def _folded(x: float) -> tuple[float, bool]:
    """Reduce an angle to the range 0 to pi/2, and tell whether its cosine changed sign."""
    size = abs(remainder(x, 2 * pi))
    if size <= _HALF_PI:
        return size, False
    return pi - size + 2 * _HALF_PI_REST, True


def sin(x: float) -> float:
    """The sine of an angle."""
    if -_QUARTER_PI <= x <= _QUARTER_PI:
        return _sin(x)
    size, _ = _folded(x)
    value = _sin(size) if size <= _QUARTER_PI else _cos(_HALF_PI - size + _HALF_PI_REST)
    return copysign(value, remainder(x, 2 * pi))


def cos(x: float) -> float:
    """The cosine of an angle."""
    size, is_turned = _folded(x)
    value = _cos(size) if size <= _QUARTER_PI else _sin(_HALF_PI - size + _HALF_PI_REST)
    return -value if is_turned else value


def asin(x: float) -> float:
    """The arcsine, from -pi/2 to pi/2. The input is clamped to the range -1 to 1."""
    size = abs(x)
    if size >= 1:
        return _HALF_PI if x > 0 else -_HALF_PI
    if size < 0.5:
        return x + x * _asin_rest(x * x)
    z = (1.0 - size) * 0.5
    root = sqrt(z)
    found = _HALF_PI - (2.0 * (root + root * _asin_rest(z)) - _HALF_PI_REST)
    return found if x > 0 else -found


def _asin_rest(z: float) -> float:
    above = z * (
        1.66666666666666657415e-01
        + z
        * (
            -3.25565818622400915405e-01
            + z
            * (
                2.01212532134862925881e-01
                + z
                * (
                    -4.00555345006794114027e-02
                    + z * (7.91534994289814532176e-04 + z * 3.47933107596021167570e-05)
                )
            )
        )
    )
    below = 1.0 + z * (
        -2.40339491173441421878e00
        + z
        * (
            2.02094576023350569471e00
            + z * (-6.88283971605453293030e-01 + z * 7.70381505559019352791e-02)
        )
    )
    return above / below
