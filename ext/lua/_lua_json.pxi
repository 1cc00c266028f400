# The encoder and decoder of cjson, with the settings that json.lua passes them. Any of these
# functions may raise a Lua error, so they hold no Python objects.

cdef double WHOLE_NUMBERS_END = 1e14  # below it, `%.14g` shows all digits


cdef struct JsonEncoder:
    Buffer out
    int depth_max, precision
    bint allows_invalid, is_invalid_null  # for NaN and the infinities
    bint converts_sparse  # into objects
    double sparse_ratio, sparse_safe
    double index_max  # a table with a higher key, such as a time in milliseconds, is an object


cdef struct JsonDecoder:
    Buffer text  # for strings with escapes
    const char* start
    const char* at
    const char* end
    int depth_max
    bint allows_invalid


cdef int json_null(lua_State* lua) noexcept:
    lua_pushlightuserdata(lua, NULL)
    return 1


# Encoding


cdef int encode_json(lua_State* lua) noexcept:
    """`encode_json(value, depth_max, precision, invalid_numbers, converts, ratio, safe)`."""
    return encode_json_within(lua, INT32_MAX)


cdef int encode_json_at_level_7(lua_State* lua) noexcept:
    return encode_json_within(lua, INFINITY)


cdef int encode_json_within(lua_State* lua, double index_max) noexcept:
    cdef char[CAPACITY_MIN] start
    cdef JsonEncoder encoder
    encoder.index_max = index_max
    encoder.depth_max = min(<int> lua_tonumber(lua, 2), CODEC_DEPTH_MAX)
    encoder.precision = <int> lua_tonumber(lua, 3)
    encoder.allows_invalid = lua_toboolean(lua, 4)
    encoder.is_invalid_null = lua_type(lua, 4) == LUA_TSTRING
    encoder.converts_sparse = lua_toboolean(lua, 5)
    encoder.sparse_ratio, encoder.sparse_safe = lua_tonumber(lua, 6), lua_tonumber(lua, 7)
    lua_settop(lua, 1)
    open_buffer(lua, &encoder.out, start, CAPACITY_MIN)
    lua_pushvalue(lua, 1)
    put_json(lua, &encoder, 0)
    push_string(lua, encoder.out.data, encoder.out.used)
    return 1


cdef void refuse_json(lua_State* lua, const char* kind, const char* reason) noexcept:
    lua_pushfstring(lua, b"Cannot serialise %s: %s", kind, reason)
    lua_error(lua)


cdef void put_json(lua_State* lua, JsonEncoder* encoder, int depth) noexcept:
    """Pop a value and append it."""
    cdef int kind = lua_type(lua, -1)
    charge_work(lua, CODEC_VALUE_STEPS)
    if kind == LUA_TSTRING:
        put_json_string(lua, &encoder.out, -1)
    elif kind == LUA_TNUMBER:
        put_json_number(lua, encoder, lua_tonumber(lua, -1))
    elif kind == LUA_TTABLE:
        put_json_table(lua, encoder, depth + 1)
    elif kind == LUA_TNIL or kind == LUA_TLIGHTUSERDATA:
        put(lua, &encoder.out, "null", 4)
    elif kind != LUA_TBOOLEAN:
        refuse_json(lua, lua_typename(lua, kind), b"type not supported")
    elif lua_toboolean(lua, -1):
        put(lua, &encoder.out, "true", 4)
    else:
        put(lua, &encoder.out, "false", 5)
    lua_settop(lua, -2)


cdef const char* PLAIN_LETTERS = b'"\\/\b\f\n\r\t'
cdef const char* ESCAPED_LETTERS = b'"\\/bfnrt'
cdef const char* HEX_DIGITS = b"0123456789abcdef"


cdef void put_json_string(lua_State* lua, Buffer* out, int place) noexcept:
    cdef size_t size, at, copied = 0
    cdef const char* text = lua_tolstring(lua, place, &size)
    cdef unsigned char letter
    charge_work(lua, size // CODEC_BYTES_PER_STEP)
    put_byte(lua, out, c'"')
    for at in range(size):
        letter = <unsigned char> text[at]
        if letter < 32 or letter in (c'"', c"\\", c"/", 127):
            put(lua, out, text + copied, at - copied)
            put_json_escape(lua, out, letter)
            copied = at + 1
    put(lua, out, text + copied, size - copied)
    put_byte(lua, out, c'"')


cdef void put_json_escape(lua_State* lua, Buffer* out, unsigned char letter) noexcept:
    cdef const char* short_form = strchr(PLAIN_LETTERS, letter) if letter else NULL
    charge_work(lua, 1)
    put_byte(lua, out, c"\\")
    if short_form != NULL:
        put_byte(lua, out, ESCAPED_LETTERS[short_form - PLAIN_LETTERS])
    else:
        put(lua, out, "u00", 3)
        put_byte(lua, out, HEX_DIGITS[letter >> 4])
        put_byte(lua, out, HEX_DIGITS[letter & 15])


cdef void put_json_number(lua_State* lua, JsonEncoder* encoder, double number) noexcept:
    cdef char[32] text
    cdef const char* start
    if not isfinite(number):
        if not encoder.allows_invalid:
            refuse_json(lua, b"number", b"must not be NaN or Inf")
        if encoder.is_invalid_null:
            start = b"null"
        elif number != number:
            start = b"nan"
        elif number > 0:
            start = b"inf"
        else:
            start = b"-inf"
        put(lua, &encoder.out, start, strlen(start))
    elif encoder.precision == 14 and 0 < fabs(number) < WHOLE_NUMBERS_END and is_whole(number):
        start = integer_text(<long long> number, &text[31])
        put(lua, &encoder.out, start, &text[31] - start)
    else:
        charge_work(lua, NUMBER_TEXT_STEPS)
        put(lua, &encoder.out, text, snprintf(text, 32, b"%.*g", encoder.precision, number))


cdef void put_json_table(lua_State* lua, JsonEncoder* encoder, int depth) noexcept:
    cdef double count = 0
    cdef double length
    cdef bint is_sparse
    if depth > encoder.depth_max or not lua_checkstack(lua, 4):
        lua_pushfstring(lua, b"Cannot serialise, excessive depth (%d)", depth)
        lua_error(lua)
    length = array_length(lua, &count)
    if length > encoder.index_max:
        length = -1
    is_sparse = (
        encoder.sparse_ratio > 0
        and length > encoder.sparse_safe
        and length > encoder.sparse_ratio * count
    )
    if is_sparse and not encoder.converts_sparse:
        refuse_json(lua, b"table", b"excessively sparse array")
    if length > 0 and not is_sparse:
        put_json_array(lua, encoder, length, depth)
    else:
        put_json_object(lua, encoder, depth)


cdef void put_json_array(lua_State* lua, JsonEncoder* encoder, double length, int depth) noexcept:
    cdef int place = 1  # the step limit comes before its overflow
    put_byte(lua, &encoder.out, c"[")
    while place <= length:
        if place > 1:
            put_byte(lua, &encoder.out, c",")
        lua_rawgeti(lua, -1, place)
        put_json(lua, encoder, depth)
        place += 1
    put_byte(lua, &encoder.out, c"]")


cdef void put_json_object(lua_State* lua, JsonEncoder* encoder, int depth) noexcept:
    cdef bint is_first = True
    put_byte(lua, &encoder.out, c"{")
    lua_pushnil(lua)
    while lua_next(lua, -2):
        if not is_first:
            put_byte(lua, &encoder.out, c",")
        is_first = False
        if lua_type(lua, -2) == LUA_TSTRING:
            put_json_string(lua, &encoder.out, -2)
        elif lua_type(lua, -2) == LUA_TNUMBER:
            put_byte(lua, &encoder.out, c'"')
            put_json_number(lua, encoder, lua_tonumber(lua, -2))
            put_byte(lua, &encoder.out, c'"')
        else:
            refuse_json(lua, b"table", b"table key must be a number or string")
        put_byte(lua, &encoder.out, c":")
        put_json(lua, encoder, depth)
    put_byte(lua, &encoder.out, c"}")


# Decoding. Lua ends every string with a zero byte, which stops each scan.


cdef int decode_json(lua_State* lua) noexcept:
    """`decode_json(text, depth_max, invalid_numbers)`."""
    cdef char[CAPACITY_MIN] start
    cdef JsonDecoder decoder
    cdef size_t size
    decoder.start = decoder.at = lua_tolstring(lua, 1, &size)
    decoder.end = decoder.start + size
    decoder.depth_max = min(<int> lua_tonumber(lua, 2), CODEC_DEPTH_MAX)
    decoder.allows_invalid = lua_toboolean(lua, 3)
    charge_work(lua, size // CODEC_BYTES_PER_STEP)
    open_buffer(lua, &decoder.text, start, CAPACITY_MIN)
    push_json(lua, &decoder, 0)
    skip_spaces(&decoder)
    if decoder.at < decoder.end:
        refuse_token(lua, &decoder, b"the end")
    return 1


cdef inline char skip_spaces(JsonDecoder* decoder) noexcept:
    """Go to the next token, and return its first letter."""
    while decoder.at[0] in (c" ", c"\t", c"\r", c"\n"):
        decoder.at += 1
    return decoder.at[0]


cdef inline bint is_word(const char* at, const char* word) noexcept:
    return strncmp(at, word, strlen(word)) == 0


cdef const char* token_name(JsonDecoder* decoder) noexcept:
    cdef char letter = decoder.at[0]
    if decoder.at == decoder.end:
        return b"T_END"
    if letter == c"{":
        return b"T_OBJ_BEGIN"
    if letter == c"}":
        return b"T_OBJ_END"
    if letter == c"[":
        return b"T_ARR_BEGIN"
    if letter == c"]":
        return b"T_ARR_END"
    if letter == c'"':
        return b"T_STRING"
    if letter == c":":
        return b"T_COLON"
    if letter == c",":
        return b"T_COMMA"
    if is_digit(letter) or letter in (c"-", c"+"):
        return b"T_NUMBER"
    if is_word(decoder.at, b"null"):
        return b"T_NULL"
    if is_word(decoder.at, b"true") or is_word(decoder.at, b"false"):
        return b"T_BOOLEAN"
    return b"invalid token"


cdef void refuse_token(lua_State* lua, JsonDecoder* decoder, const char* expected) noexcept:
    refuse_at(lua, decoder, expected, token_name(decoder), decoder.at)


cdef void refuse_at(
    lua_State* lua, JsonDecoder* decoder, const char* expected, const char* found, const char* at
) noexcept:
    cdef int position = <int> (at - decoder.start) + 1
    lua_pushfstring(lua, b"Expected %s but found %s at character %d", expected, found, position)
    lua_error(lua)


cdef void push_json(lua_State* lua, JsonDecoder* decoder, int depth) noexcept:
    cdef char letter = skip_spaces(decoder)
    charge_work(lua, CODEC_VALUE_STEPS)
    if letter == c'"':
        push_json_string(lua, decoder)
    elif letter == c"{" or letter == c"[":
        push_json_table(lua, decoder, depth + 1)
    elif letter == c"t" and is_word(decoder.at, b"true"):
        lua_pushboolean(lua, True)
        decoder.at += 4
    elif letter == c"f" and is_word(decoder.at, b"false"):
        lua_pushboolean(lua, False)
        decoder.at += 5
    elif letter == c"n" and is_word(decoder.at, b"null"):
        json_null(lua)
        decoder.at += 4
    else:
        push_json_number(lua, decoder)


cdef inline bint is_digit(char letter) noexcept:
    return c"0" <= letter <= c"9"


cdef void push_json_number(lua_State* lua, JsonDecoder* decoder) noexcept:
    """Like Redis, this takes +1, 0x10, inf and NaN too."""
    cdef const char* start = decoder.at
    cdef const char* end = start
    cdef char* parsed
    cdef double number
    if not decoder.allows_invalid and is_invalid_number(start):
        refuse_at(lua, decoder, b"value", b"invalid number", start)
    if not is_digit(start[0]) and start[0] not in (c"-", c"+", c"i", c"I", c"n", c"N"):
        refuse_token(lua, decoder, b"value")
    while is_digit(end[0]) or c"a" <= (end[0] | 32) <= c"z" or end[0] in (c".", c"+", c"-"):
        end += 1
    number = strtod(start, &parsed)
    if parsed != end:
        refuse_token(lua, decoder, b"value")
    lua_pushnumber(lua, number)
    decoder.at = end


cdef bint is_invalid_number(const char* at) noexcept:
    """Whether a number begins like 01, 0x1 or -inf."""
    if at[0] == c"-":
        at += 1
        if at[0] in (c"i", c"I", c"n", c"N"):
            return True
    return at[0] == c"0" and (is_digit(at[1]) or at[1] in (c"x", c"X"))


cdef void push_json_string(lua_State* lua, JsonDecoder* decoder) noexcept:
    cdef const char* quote = decoder.at
    cdef const char* plain
    cdef size_t size
    decoder.at += 1
    decoder.text.used = 0
    while True:
        plain, size = decoder.at, strcspn(decoder.at, b'"\\')
        decoder.at += size
        if decoder.at[0] != c"\\":
            break
        put(lua, &decoder.text, plain, size)
        put_unescaped(lua, decoder)
    if decoder.at[0] != c'"':
        refuse_at(lua, decoder, b"value", b"invalid token", quote)
    decoder.at += 1
    if decoder.text.used:
        put(lua, &decoder.text, plain, size)
        plain, size = decoder.text.data, decoder.text.used
    push_string(lua, plain, size)


cdef void put_unescaped(lua_State* lua, JsonDecoder* decoder) noexcept:
    """Append the character that the escape at the current position stands for."""
    cdef const char* escape = decoder.at
    cdef const char* short_form = strchr(ESCAPED_LETTERS, escape[1]) if escape[1] else NULL
    cdef int code, low
    charge_work(lua, 1)
    if short_form != NULL:
        put_byte(lua, &decoder.text, PLAIN_LETTERS[short_form - ESCAPED_LETTERS])
        decoder.at += 2
        return
    if escape[1] != c"u":
        refuse_at(lua, decoder, b"value", b"invalid escape code", escape)
    code = take_code_unit(decoder)
    if 0xD800 <= code < 0xDC00:
        low = take_code_unit(decoder)
        if 0xDC00 <= low < 0xE000:
            code = 0x10000 + ((code - 0xD800) << 10) + low - 0xDC00
    if code < 0 or 0xD800 <= code < 0xE000:
        refuse_at(lua, decoder, b"value", b"invalid unicode escape code", escape)
    put_utf8(lua, &decoder.text, code)


cdef int take_code_unit(JsonDecoder* decoder) noexcept:
    """Read a backslash, a `u` and four hexadecimal digits. Return their value, or -1."""
    cdef int place, digit, code = 0
    if not is_word(decoder.at, b"\\u"):
        return -1
    for place in range(2, 6):
        digit = resp_hex(decoder.at[place])
        if digit < 0:
            return -1
        code = code * 16 + digit
    decoder.at += 6
    return code


cdef void put_utf8(lua_State* lua, Buffer* out, int code) noexcept:
    cdef int following  # bytes after the first
    if code < 0x80:
        put_byte(lua, out, code)
        return
    if code < 0x800:
        following = 1
        put_byte(lua, out, 0xC0 | code >> 6)
    elif code < 0x10000:
        following = 2
        put_byte(lua, out, 0xE0 | code >> 12)
    else:
        following = 3
        put_byte(lua, out, 0xF0 | code >> 18)
    while following:
        following -= 1
        put_byte(lua, out, 0x80 | (code >> 6 * following) & 63)


cdef void push_json_table(lua_State* lua, JsonDecoder* decoder, int depth) noexcept:
    cdef bint is_object = decoder.at[0] == c"{"
    cdef char closing = c"}" if is_object else c"]"
    cdef int count = 0, position = <int> (decoder.at - decoder.start) + 1
    if depth > decoder.depth_max or not lua_checkstack(lua, 4):
        lua_pushfstring(
            lua, b"Found too many nested data structures (%d) at character %d", depth, position
        )
        lua_error(lua)
    lua_createtable(lua, 0, 0)
    decoder.at += 1
    if skip_spaces(decoder) == closing:
        decoder.at += 1
        return
    while True:
        if is_object:
            push_json_key(lua, decoder)
            push_json(lua, decoder, depth)
            lua_rawset(lua, -3)
        else:
            count += 1
            push_json(lua, decoder, depth)
            lua_rawseti(lua, -2, count)
        if skip_spaces(decoder) != c",":
            break
        decoder.at += 1
    if decoder.at[0] != closing:
        if is_object:
            refuse_token(lua, decoder, b"comma or object end")
        refuse_token(lua, decoder, b"comma or array end")
    decoder.at += 1


cdef void push_json_key(lua_State* lua, JsonDecoder* decoder) noexcept:
    if skip_spaces(decoder) != c'"':
        refuse_token(lua, decoder, b"object key string")
    push_json_string(lua, decoder)
    if skip_spaces(decoder) != c":":
        refuse_token(lua, decoder, b"colon")
    decoder.at += 1
