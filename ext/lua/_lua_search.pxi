# Lua 5.1's `string.find`, `match`, `gmatch` and `gsub`, with limits (lua_search.h). Any of them may
# raise a Lua error, so they hold no Python objects.

cdef extern from "lua_search.h":
    enum:
        PARTS_MAX
        PART_OPEN
        PART_PLACE
    ctypedef struct lua_part:
        const char* begin
        ptrdiff_t size
    ctypedef struct lua_search:
        const char* text
        const char* end
        long long* steps_left
        const char* trouble
        int count
        lua_part* parts
    const char* search_at(lua_search* search, const char* at, const char* pattern) noexcept
    const char* search_from(lua_search* search, const char** at, const char* pattern) noexcept

cdef extern from "string.h":
    void* memmem(const void* data, size_t size, const void* part, size_t part_size) noexcept


cdef const char* begin_search(lua_State* lua, lua_search* search) noexcept:
    """Read the first two arguments, the string and the pattern. Return the pattern."""
    cdef size_t size
    search.text = luaL_checklstring(lua, 1, &size)
    search.end = search.text + size
    search.steps_left = &bounds_of(lua).steps_left
    search.trouble = NULL
    return luaL_checklstring(lua, 2, NULL)


cdef void end_search(lua_State* lua, lua_search* search) noexcept:
    """Raise the search's error, if it has one."""
    cdef Bounds* bounds = bounds_of(lua)
    if search.trouble != NULL:
        if search.trouble[0]:
            luaL_error(lua, b"%s", search.trouble)
        lua_pushlstring(lua, bounds.too_long, bounds.too_long_size)
        lua_error(lua)


cdef int push_part(
    lua_State* lua, lua_search* search, int place, const char* at, const char* end
) noexcept:
    """Push a capture. If the pattern has none, the whole match counts as the first."""
    cdef lua_part* part = &search.parts[place]
    if place >= search.count:
        if place > 0:
            return luaL_error(lua, b"invalid capture index")
        push_string(lua, at, end - at)
    elif part.size == PART_PLACE:
        lua_pushnumber(lua, part.begin - search.text + 1)
    elif part.size == PART_OPEN:
        return luaL_error(lua, b"unfinished capture")
    else:
        push_string(lua, part.begin, part.size)
    return 1


cdef int push_parts(
    lua_State* lua, lua_search* search, const char* at, const char* end
) noexcept:
    cdef int place, count = max(search.count, at != NULL)
    lua_checkstack(lua, PARTS_MAX + 8)
    for place in range(count):
        push_part(lua, search, place, at, end)
    return count


cdef int run_search(lua_State* lua, bint finds) noexcept:
    cdef lua_search search
    cdef const char* pattern = begin_search(lua, &search)
    cdef const char* at
    cdef const char* end
    cdef const char* start
    cdef size_t size, passed
    cdef Py_ssize_t first = <Py_ssize_t> luaL_optnumber(lua, 3, 1)
    if first < 0:
        first += search.end - search.text + 1
    at = search.text + min(max(first - 1, 0), search.end - search.text)
    if finds and (lua_toboolean(lua, 4) or strpbrk(pattern, b"^$*+?.([%-") == NULL):
        luaL_checklstring(lua, 2, &size)
        start = at
        at = <const char*> memmem(at, search.end - at, pattern, size)
        end = at + size
        passed = (search.end if at == NULL else at) - start
        charge(bounds_of(lua), passed // COPIED_BYTES_PER_STEP)
        search.count = 0
    else:
        end = search_from(&search, &at, pattern)
        end_search(lua, &search)
        if end == NULL:
            at = NULL
    if at == NULL:
        lua_pushnil(lua)
        return 1
    if not finds:
        return push_parts(lua, &search, at, end)
    lua_pushnumber(lua, at - search.text + 1)
    lua_pushnumber(lua, end - search.text)
    return 2 + push_parts(lua, &search, NULL, NULL)


cdef int find(lua_State* lua) noexcept:
    return run_search(lua, True)


cdef int match(lua_State* lua) noexcept:
    return run_search(lua, False)


cdef int next_match(lua_State* lua) noexcept:
    """The iterator of `gmatch`. Its upvalues are the string, the pattern and the position."""
    cdef lua_search search
    cdef const char* pattern
    cdef const char* at
    cdef const char* end
    lua_settop(lua, 0)
    lua_pushvalue(lua, LUA_FIRST_UPVALUE)
    lua_pushvalue(lua, LUA_FIRST_UPVALUE - 1)
    pattern = begin_search(lua, &search)
    at = search.text + <Py_ssize_t> lua_tonumber(lua, LUA_FIRST_UPVALUE - 2)
    while at <= search.end:
        end = search_at(&search, at, pattern)
        end_search(lua, &search)
        if end != NULL:
            lua_pushnumber(lua, end - search.text + (end == at))
            lua_replace(lua, LUA_FIRST_UPVALUE - 2)
            return push_parts(lua, &search, at, end)
        at += 1
    return 0


cdef int gmatch(lua_State* lua) noexcept:
    luaL_checklstring(lua, 1, NULL)
    luaL_checklstring(lua, 2, NULL)
    lua_settop(lua, 2)
    lua_pushnumber(lua, 0)
    lua_pushcclosure(lua, next_match, 3)
    return 1


cdef void put_text(
    lua_State* lua, Buffer* out, lua_search* search, const char* at, const char* end
) noexcept:
    """Append a replacement string, in which `%1` stands for a capture."""
    cdef size_t size, part_size, place = 0
    cdef const char* text = lua_tolstring(lua, 3, &size)
    cdef const char* part
    while place < size:
        if text[place] == c"%":
            place += 1
            if c"1" <= text[place] <= c"9":
                push_part(lua, search, text[place] - c"1", at, end)
                part = lua_tolstring(lua, -1, &part_size)
                put(lua, out, part, part_size)
                lua_settop(lua, out.place)
                place += 1
                continue
            if text[place] == c"0":
                put(lua, out, at, end - at)
                place += 1
                continue
        put(lua, out, text + place, 1)
        place += 1


cdef void put_found(
    lua_State* lua, Buffer* out, lua_search* search, const char* at, const char* end
) noexcept:
    """Append the replacement for a match, or the match itself if a function or table gives none."""
    cdef int kind = lua_type(lua, 3), count
    cdef size_t size
    cdef const char* text
    if kind == LUA_TSTRING:
        put_text(lua, out, search, at, end)
        return
    if kind == LUA_TTABLE:
        push_part(lua, search, 0, at, end)
        lua_gettable(lua, 3)
    else:
        lua_pushvalue(lua, 3)
        count = push_parts(lua, search, at, end)
        lua_call(lua, count, 1)
    kind = lua_type(lua, -1)
    if kind == LUA_TSTRING or kind == LUA_TNUMBER:
        text = lua_tolstring(lua, -1, &size)
        put(lua, out, text, size)
    elif lua_toboolean(lua, -1):
        luaL_error(lua, b"invalid replacement value (a %s)", lua_typename(lua, kind))
    else:
        put(lua, out, at, end - at)
    lua_settop(lua, out.place)


cdef int gsub(lua_State* lua) noexcept:
    cdef lua_search search
    cdef const char* pattern = begin_search(lua, &search)
    cdef const char* at = search.text
    cdef const char* end
    cdef const char* kept = at  # the start of the unmatched text not yet copied
    cdef bint is_fixed = pattern[0] == c"^"
    cdef int kind = lua_type(lua, 3)
    cdef double most = luaL_optnumber(lua, 4, search.end - search.text + 1), count = 0
    cdef Buffer out
    if kind == LUA_TNUMBER:
        lua_tolstring(lua, 3, NULL)  # converts it in place
    elif kind != LUA_TSTRING and kind != LUA_TTABLE and kind != LUA_TFUNCTION:
        luaL_argerror(lua, 3, b"string/function/table expected")
    lua_settop(lua, 4)
    out.place, out.used, out.capacity = 5, 0, search.end - search.text + CAPACITY_MIN
    out.data = <char*> lua_newuserdata(lua, out.capacity)
    while count < most:
        end = search_at(&search, at, pattern + is_fixed)
        end_search(lua, &search)
        if end != NULL:
            count += 1
            put(lua, &out, kept, at - kept)
            put_found(lua, &out, &search, at, end)
            kept = end
        if end != NULL and end > at:
            at = end
        elif at < search.end:
            at += 1
        else:
            break
        if is_fixed:
            break
    put(lua, &out, kept, search.end - kept)
    push_string(lua, out.data, out.used)
    lua_pushnumber(lua, count)
    return 2


cdef int make_search(lua_State* lua) noexcept:
    """Return a table of the four functions."""
    lua_createtable(lua, 0, 4)
    lua_pushlstring(lua, b"find", 4)
    lua_pushcclosure(lua, find, 0)
    lua_rawset(lua, -3)
    lua_pushlstring(lua, b"match", 5)
    lua_pushcclosure(lua, match, 0)
    lua_rawset(lua, -3)
    lua_pushlstring(lua, b"gmatch", 6)
    lua_pushcclosure(lua, gmatch, 0)
    lua_rawset(lua, -3)
    lua_pushlstring(lua, b"gsub", 4)
    lua_pushcclosure(lua, gsub, 0)
    lua_rawset(lua, -3)
    return 1
