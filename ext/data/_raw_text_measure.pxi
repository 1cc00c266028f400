# The length and width of the str that some bytes decode to. Included by _raw_text.pyx.
#
# Valid multibyte characters never overlap, and every other byte becomes one character. So each
# position can be judged by itself, 16 at a time. The conditions are those of `escaped_length`.

cdef extern from *:
    """
    typedef signed char lanes __attribute__((vector_size(16)));
    #define LANE(byte) ((signed char)(byte))
    #define MEASURED_BLOCKS 16 /* few enough for the sum of each lane to fit into it */
    #define MEASURED_BYTES (16 * MEASURED_BLOCKS)

    typedef struct {
        Py_ssize_t merged; /* bytes that continue a character */
        Py_ssize_t beyond_latin; /* bytes that belong to no character below U+0100 */
        int has_four;
    } text_counts;

    static inline lanes lanes_at(const char *p) {
        lanes loaded;
        memcpy(&loaded, p, 16);
        return loaded;
    }

    static inline int is_ascii_stretch(const char *p) {
        lanes all = {0};
        for (int at = 0; at < MEASURED_BYTES; at += 32)
            all |= lanes_at(p + at) | lanes_at(p + at + 16);
        return text_is_ascii((const char *)&all, 16);
    }

    static int is_long_ascii(const char *p, Py_ssize_t size) {
        for (; size >= MEASURED_BYTES; p += MEASURED_BYTES, size -= MEASURED_BYTES)
            if (!is_ascii_stretch(p)) return 0;
        return text_is_ascii(p, size);
    }

    /* Counts MEASURED_BYTES positions, and reads three bytes further. True is -1 in a lane. */
    static void count_stretch(const char *p, text_counts *counts) {
        lanes merged = {0}, beyond_latin = {0}, fours = {0};
        for (const char *end = p + MEASURED_BYTES; p < end; p += 16) {
            lanes first = lanes_at(p), second = lanes_at(p + 1);
            /* Lanes are signed, so "below 0xC0" means 0x80 to 0xBF: a continuation byte. */
            lanes follows = second < LANE(0xC0);
            lanes two_follow = follows & (lanes_at(p + 2) < LANE(0xC0));
            lanes three_follow = two_follow & (lanes_at(p + 3) < LANE(0xC0));
            /* Depending on the second byte, one first byte of each length is invalid: E0 below A0
               and F0 below 90 are overlong. Otherwise ED is a surrogate, and F4 beyond Unicode. */
            lanes bad_three = LANE(0xED) ^ ((second < LANE(0xA0)) & (0xED ^ 0xE0));
            lanes bad_four = LANE(0xF4) ^ ((second < LANE(0x90)) & (0xF4 ^ 0xF0));
            lanes two = follows & (first > LANE(0xC1)) & (first < LANE(0xE0));
            lanes three = two_follow & ((first & LANE(0xF0)) == LANE(0xE0)) & (first != bad_three);
            lanes four = three_follow & (first > LANE(0xEF)) & (first < LANE(0xF5));
            lanes latin = two & (first < LANE(0xC4));
            four &= first != bad_four;
            merged += (two & 1) | (three & 2) | (four & 3);
            /* Count each byte above ASCII, but not the two of a character below U+0100. */
            beyond_latin += latin + latin - (first < 0);
            fours |= four;
        }
        for (int lane = 0; lane < 16; lane++) {
            counts->merged += merged[lane];
            counts->beyond_latin += beyond_latin[lane];
            counts->has_four |= fours[lane];
        }
    }

    static Py_ssize_t measure_text(const char *data, Py_ssize_t size, int *width) {
        text_counts counts = {0, 0, 0};
        char padded[MEASURED_BYTES + 3];
        for (Py_ssize_t at = 0; at < size; at += MEASURED_BYTES) {
            const char *p = data + at;
            if (size - at < (Py_ssize_t)sizeof padded) {
                memset(padded, 0, sizeof padded);
                p = memcpy(padded, p, (size_t)(size - at));
            }
            if (!is_ascii_stretch(p)) count_stretch(p, &counts);
        }
        *width = counts.has_four ? 4 : counts.beyond_latin ? 2 : 1;
        return size - counts.merged;
    }
    """
    bint is_long_ascii(const char* data, Py_ssize_t size) noexcept
    Py_ssize_t measure_text(const char* data, Py_ssize_t size, int* width) noexcept
