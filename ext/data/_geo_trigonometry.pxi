# Sine, cosine and arcsine that give bit-identical results on every machine. Included by _geo.pyx.
#
# C's versions vary between processors and libraries, but stored values must not. These use only
# addition, multiplication, division and square roots, which IEEE 754 defines exactly. The
# polynomials come from fdlibm (k_sin.c, k_cos.c, e_asin.c), and the error is below 2 ulp.
#
# fdlibm's notice:
#
# Copyright (C) 1993 by Sun Microsystems, Inc. All rights reserved.
#
# Developed at SunSoft, a Sun Microsystems, Inc. business.
# Permission to use, copy, modify, and distribute this
# software is freely granted, provided that this notice
# is preserved.

cdef struct Trigonometry:
    double (*sin)(double) noexcept nogil
    double (*cos)(double) noexcept nogil
    double (*asin)(double) noexcept nogil

cdef double HALF_PI = M_PI / 2
cdef double QUARTER_PI = M_PI / 4
cdef double HALF_PI_REST = 6.123233995736766e-17  # the part of pi/2 that a double cannot hold


cdef double small_sin(double x) noexcept nogil:
    """The sine, for x from -pi/4 to pi/4."""
    cdef double z = x * x
    cdef double r = -2.50507602534068634195e-08 + z * 1.58969099521155010221e-10
    r = 2.75573137070700676789e-06 + z * r
    r = -1.98412698298579493134e-04 + z * r
    r = 8.33333333332248946124e-03 + z * r
    return x + z * x * (-1.66666666666666324348e-01 + z * r)


cdef double small_cos(double x) noexcept nogil:
    """The cosine, for x from -pi/4 to pi/4."""
    cdef double z = x * x
    cdef double r = 2.08757232129817482790e-09 - z * 1.13596475577881948265e-11
    r = -2.75573143513906633035e-07 + z * r
    r = 2.48015872894767294178e-05 + z * r
    r = -1.38888888888741095749e-03 + z * r
    r = z * (4.16666666666666019037e-02 + z * r)
    cdef double half = 0.5 * z
    cdef double rest = 1.0 - half
    return rest + ((1.0 - rest - half) + z * r)


cdef inline double folded(double size) noexcept nogil:
    """Mirror an angle from 0 to pi into the range 0 to pi/2."""
    return size if size <= HALF_PI else M_PI - size + 2 * HALF_PI_REST


cdef double portable_sin(double x) noexcept nogil:
    if -QUARTER_PI <= x <= QUARTER_PI:
        return small_sin(x)
    cdef double angle = math.remainder(x, 2 * M_PI)
    cdef double size = folded(fabs(angle))
    if size <= QUARTER_PI:
        return math.copysign(small_sin(size), angle)
    return math.copysign(small_cos(HALF_PI - size + HALF_PI_REST), angle)


cdef double portable_cos(double x) noexcept nogil:
    cdef double angle = fabs(math.remainder(x, 2 * M_PI))
    cdef double size = folded(angle)
    cdef double value = (
        small_cos(size) if size <= QUARTER_PI else small_sin(HALF_PI - size + HALF_PI_REST)
    )
    return value if angle <= HALF_PI else -value


cdef double portable_asin(double x) noexcept nogil:
    """The input is clamped to the range -1 to 1."""
    cdef double size = fabs(x)
    if size >= 1:
        return math.copysign(HALF_PI, x)
    if size < 0.5:
        return x + x * asin_rest(x * x)
    cdef double z = (1.0 - size) * 0.5
    cdef double root = sqrt(z)
    return math.copysign(HALF_PI - (2.0 * (root + root * asin_rest(z)) - HALF_PI_REST), x)


cdef double asin_rest(double z) noexcept nogil:
    cdef double above = 7.91534994289814532176e-04 + z * 3.47933107596021167570e-05
    above = -4.00555345006794114027e-02 + z * above
    above = 2.01212532134862925881e-01 + z * above
    above = -3.25565818622400915405e-01 + z * above
    above = z * (1.66666666666666657415e-01 + z * above)
    cdef double below = -6.88283971605453293030e-01 + z * 7.70381505559019352791e-02
    below = 2.02094576023350569471e00 + z * below
    below = -2.40339491173441421878e00 + z * below
    return above / (1.0 + z * below)


cdef Trigonometry PORTABLE = Trigonometry(portable_sin, portable_cos, portable_asin)
cdef Trigonometry HOSTS = Trigonometry(math.sin, math.cos, math.asin)  # as Redis uses them
