# Converts command replies to Lua values, and script results to replies.

from pyraft_fast._native._raw_text cimport RAW_BYTES_MIN, RAW_DEPTH_MAX, RawText, long_word
from pyraft_fast._native._scalars cimport is_tagged_scalar, scalar_text

cdef enum:
    PLAIN = 0  # in place of a RESP version: convert plain Python values, not replies
    NESTING_MAX = 100  # depth of tables in a script's result
    CODEC_DEPTH_MAX = 4000  # in JSON and MessagePack, whatever the settings; each level is a C call

cdef object STATUS_OK = Status("OK")
cdef double DIGITS_END = 1e17  # from there on `%.17g` shows an exponent
cdef double INT64_END = 2.0**63


cdef inline bint is_whole(double number) noexcept:
    return floor(number) == number


cdef double array_length(lua_State* lua, double* count) noexcept:
    """Count the keys of the top table. Return the highest, or -1 unless all are from 1, 2, 3..."""
    cdef double key, highest = 0
    cdef bint is_array = True
    lua_pushnil(lua)
    while lua_next(lua, -2):
        lua_settop(lua, -2)
        count[0] += 1
        key = lua_tonumber(lua, -1) if lua_type(lua, -1) == LUA_TNUMBER else 0
        if key < 1 or not is_whole(key):
            is_array = False
        highest = max(highest, key)
    return highest if is_array else -1


# Values for Lua


cdef int push_all(lua_State* lua, object values) except -1:
    """Push a Python function's result, unpacking a tuple. Return the number of values."""
    if type(values) is not tuple:
        push(lua, values, PLAIN)
        return 1
    if not lua_checkstack(lua, <int> len(values)):
        values = (False, b"stack overflow (too many results)")
    for value in values:
        push(lua, value, PLAIN)
    return <int> len(values)


cdef int push(lua_State* lua, object value, int protocol) except -1:
    """Push a value. Replies are converted as Redis does for this RESP version."""
    kind = type(value)
    if kind is bytes:
        push_string(lua, PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value))
    elif kind is str:
        push_text(lua, value)
    elif kind is int and protocol != PLAIN and is_tagged_scalar(value):
        push_text(lua, str(value))  # as a client gets it; a Lua number would lose digits
    elif kind is int:
        lua_pushnumber(lua, value)
    elif value is None:
        if protocol == 2:
            lua_pushboolean(lua, False)
        else:
            lua_pushnil(lua)
    elif kind is bool:
        lua_pushboolean(lua, value)
    elif kind is float and protocol == PLAIN:
        lua_pushnumber(lua, value)
    elif kind is list:
        push_list(lua, value, protocol)
    elif kind is Status:
        push_named_text(lua, b"ok", str(value))
    elif kind is RawText:
        push_raw(lua, value)
    elif kind is NativeFunction:
        push_native(lua, value)
    elif callable(value):
        (<LuaState> bounds_of(lua).state).functions[id(value)] = value
        lua_pushlightuserdata(lua, <void*> value)
        lua_pushcclosure(lua, call_function, 1)
    else:
        push_table(lua, value, protocol)
    charge(bounds_of(lua), passing_steps(lua, -1))
    return 0


cdef int push_text(lua_State* lua, str value) except -1:
    if PyUnicode_IS_COMPACT_ASCII(value):
        push_string(lua, <const char*> PyUnicode_1BYTE_DATA(value), PyUnicode_GET_LENGTH(value))
    else:
        data = escaped_encode(scalar_text(value) if is_tagged_scalar(value) else value)
        push_string(lua, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
    return 0


cdef int push_raw(lua_State* lua, RawText text) except -1:
    push_string(lua, text.data, text.size)
    return 0


cdef int push_words(lua_State* lua, object words, Py_ssize_t start, Py_ssize_t end) except -1:
    cdef Py_ssize_t place
    lua_createtable(lua, <int> (end - start), 0)
    for place in range(start, end):
        word = words[place]
        if type(word) is RawText:
            push_raw(lua, word)
        else:
            push_text(lua, str(word))
        lua_rawseti(lua, -2, <int> (place - start) + 1)
    return 0


cdef int make_room(lua_State* lua) except -1:
    if not lua_checkstack(lua, 8):
        raise CommandError("the reply has too many lists in lists")
    return 0


cdef int push_list(lua_State* lua, list items, int protocol) except -1:
    cdef int place = 0
    make_room(lua)
    lua_createtable(lua, <int> len(items), 0)
    for item in items:
        place += 1
        push(lua, item, protocol)
        lua_rawseti(lua, -2, place)
    charge(bounds_of(lua), <long long> VALUE_STEPS * place)  # they were also encoded and parsed
    return 0


cdef int push_named_text(lua_State* lua, const char* name, str text) except -1:
    """Push a table such as `{ok = "OK"}`."""
    make_room(lua)
    lua_createtable(lua, 0, 1)
    lua_pushstring(lua, name)
    push_text(lua, text)
    lua_rawset(lua, -3)
    return 0


cdef int push_table(lua_State* lua, object value, int protocol) except -1:
    make_room(lua)
    if isinstance(value, (list, tuple)):
        push_list(lua, list(value), protocol)
    elif protocol == PLAIN:
        push_items(lua, value.items(), protocol)
    elif isinstance(value, ReplyError):
        push_named_text(lua, b"err", value.wire())
    else:
        lua_createtable(lua, 0, 1)
        if isinstance(value, dict):
            lua_pushlstring(lua, "map", 3)
            push_items(lua, value.items(), protocol)
        elif isinstance(value, (set, frozenset)):  # sorted, as set order differs between nodes
            lua_pushlstring(lua, "set", 3)
            push_items(lua, [(item, True) for item in sorted(value, key=repr)], protocol)
        else:
            lua_pushlstring(lua, "double", 6)
            lua_pushnumber(lua, value)
        lua_rawset(lua, -3)
    return 0


cdef int push_items(lua_State* lua, object items, int protocol) except -1:
    lua_createtable(lua, 0, <int> len(items))
    for name, value in items:
        push(lua, name, protocol)
        if lua_type(lua, -1) == LUA_TNIL:  # nil cannot be a table key
            lua_settop(lua, -2)
            continue
        push(lua, value, protocol)
        lua_rawset(lua, -3)
    return 0


# Values for Python


cdef list given(lua_State* lua):
    """Return the arguments of a call. Anything but a string, number or boolean becomes None."""
    return [simple(lua, place) for place in range(1, lua_gettop(lua) + 1)]


cdef object simple(lua_State* lua, int place):
    cdef int kind = lua_type(lua, place)
    cdef size_t size
    cdef const char* data
    cdef double number
    if kind == LUA_TSTRING:
        data = lua_tolstring(lua, place, &size)
        return data[:size]
    if kind == LUA_TNUMBER:
        number = lua_tonumber(lua, place)
        if -INT64_END <= number < INT64_END and is_whole(number):
            return <long long> number
        return number
    return lua_toboolean(lua, place) != 0 if kind == LUA_TBOOLEAN else None


cdef list words_of(lua_State* lua, object journal):
    """Return the words of a command, or None unless all are strings or numbers."""
    cdef int place, kind
    cdef size_t size
    cdef const char* data
    cdef double number
    cdef char[INTEGER_CHARS_MAX] digits
    cdef char* digits_end = &digits[0] + INTEGER_CHARS_MAX
    cdef bint has_raw = False
    cdef list words = [None] * lua_gettop(lua)
    for place in range(1, len(words) + 1):
        kind = lua_type(lua, place)
        if kind == LUA_TSTRING:
            data = lua_tolstring(lua, place, &size)
            if place == 1:
                word = name_text(data, size)
            elif size < RAW_BYTES_MIN:
                word = word_text(data, size)
            else:
                word = long_word(data, size)
                has_raw |= type(word) is RawText
        elif kind == LUA_TNUMBER:
            number = lua_tonumber(lua, place)
            if -DIGITS_END < number < DIGITS_END and is_whole(number):
                data = integer_text(<long long> number, digits_end)
                word = word_text(data, digits_end - data)
            else:
                word = journal.number_word(number)
        else:
            return None
        words[place - 1] = word
    if has_raw:
        journal.filter_values(words)
    return words


cdef object read(lua_State* lua, int place, int depth, bint keeps_raw=False):
    """Convert a value on the stack to a reply. A negative `place` counts from the top.

    With `keeps_raw`, a long string stays raw, also in the outer levels of arrays.
    """
    cdef int kind = lua_type(lua, place)
    cdef size_t size
    cdef const char* data
    cdef double number
    cdef Bounds* bounds = bounds_of(lua)
    bounds.reply_left -= passing_steps(lua, place) * (4 if kind == LUA_TTABLE else 1)
    if bounds.reply_left < 0:
        raise CommandError("the script's result is too large to send")
    if kind == LUA_TSTRING:
        data = lua_tolstring(lua, place, &size)
        if keeps_raw and size >= RAW_BYTES_MIN and depth <= RAW_DEPTH_MAX:
            return long_word(data, size)
        return word_text(data, size)
    if kind == LUA_TNUMBER:
        number = lua_tonumber(lua, place)
        return <long long> number if -INT64_END <= number < INT64_END else -(2**63)
    if kind == LUA_TBOOLEAN:
        if (<LuaState> bounds.state).protocol == 3:
            return Boolean(lua_toboolean(lua, place))
        return 1 if lua_toboolean(lua, place) else None
    if kind != LUA_TTABLE:
        return None
    if depth >= NESTING_MAX or not lua_checkstack(lua, 8):
        return CommandError("reached lua stack limit")
    lua_pushvalue(lua, place)
    try:
        return read_table(lua, depth + 1, keeps_raw)
    finally:
        lua_settop(lua, -2)


cdef object read_table(lua_State* lua, int depth, bint keeps_raw):
    """Convert the table on top of the stack to a reply."""
    cdef int place = 1
    if has(lua, "err", 3, LUA_TSTRING):
        return ReplyError(take(lua, depth))
    if has(lua, "ok", 2, LUA_TSTRING):
        text = take(lua, depth)
        return STATUS_OK if text == "OK" else Status(one_line(text))
    if has(lua, "double", 6, LUA_TNUMBER):
        number = lua_tonumber(lua, -1)
        lua_settop(lua, -2)
        return number
    if has(lua, "big_number", 10, LUA_TSTRING):
        return BigNumber(one_line(take(lua, depth)))
    if has(lua, "verbatim_string", 15, LUA_TTABLE):
        kind = take(lua, depth) if has(lua, "format", 6, LUA_TSTRING) else None
        text = take(lua, depth) if has(lua, "string", 6, LUA_TSTRING) else None
        lua_settop(lua, -2)
        if kind is not None and text is not None:
            verbatim = Formatted(text)
            verbatim.kind = kind.encode("utf-8", "surrogateescape")[:3].ljust(3)
            return verbatim
    if has(lua, "map", 3, LUA_TTABLE):
        return take_map(lua, depth)
    if has(lua, "set", 3, LUA_TTABLE):
        return take_map(lua, depth).keys()  # a set that keeps its order
    items = []
    while True:
        lua_rawgeti(lua, -1, place)
        if lua_type(lua, -1) == LUA_TNIL:
            lua_settop(lua, -2)
            return items
        items.append(take(lua, depth, keeps_raw))
        place += 1


cdef str one_line(str text):
    return text.replace("\r", " ").replace("\n", " ")


cdef bint has(lua_State* lua, const char* name, size_t size, int kind) noexcept:
    """Push a field of the top table if it has this type, and return whether it does."""
    lua_pushlstring(lua, name, size)
    lua_rawget(lua, -2)
    if lua_type(lua, -1) == kind:
        return True
    lua_settop(lua, -2)
    return False


cdef object take(lua_State* lua, int depth, bint keeps_raw=False):
    """Pop the top value and convert it."""
    value = read(lua, -1, depth, keeps_raw)
    lua_settop(lua, -2)
    return value


cdef object take_map(lua_State* lua, int depth):
    """Pop the top table and convert it to a map."""
    pairs = Map()
    lua_pushnil(lua)
    while lua_next(lua, -2):
        value = take(lua, depth)
        name = read(lua, -1, depth)
        if name.__hash__ is None:
            raise CommandError("the script returned a map or set with a table as a key")
        pairs[name] = value
    lua_settop(lua, -2)
    return pairs
