# The Lua 5.1 API, resolved from lupa's library at import, and the allocator that we give it.

cdef extern from *:
    """
    #include <dlfcn.h>
    #include <stddef.h>

    typedef struct lua_State lua_State;
    typedef int (*lua_CFunction)(lua_State *);
    typedef void *(*lua_Alloc)(void *context, void *block, size_t old_size, size_t size);
    typedef void (*lua_Hook)(lua_State *, void *record);
    typedef struct {
        int event;
        const char *name, *namewhat, *what, *source;
        int currentline, nups, linedefined, lastlinedefined;
        char short_src[256]; /* 60 unless Lua was configured otherwise, so it has room for i_ci */
    } lua_Debug;

    #define LUA_API_FUNCTIONS(F) \\
        F(lua_State *, lua_newstate, (lua_Alloc, void *)) \\
        F(void, lua_close, (lua_State *)) \\
        F(lua_Alloc, lua_getallocf, (lua_State *, void **)) \\
        F(int, lua_checkstack, (lua_State *, int)) \\
        F(int, lua_gettop, (lua_State *)) \\
        F(void, lua_settop, (lua_State *, int)) \\
        F(void, lua_pushvalue, (lua_State *, int)) \\
        F(int, lua_type, (lua_State *, int)) \\
        F(int, lua_isnumber, (lua_State *, int)) \\
        F(int, lua_toboolean, (lua_State *, int)) \\
        F(double, lua_tonumber, (lua_State *, int)) \\
        F(const char *, lua_tolstring, (lua_State *, int, size_t *)) \\
        F(void *, lua_touserdata, (lua_State *, int)) \\
        F(lua_CFunction, lua_tocfunction, (lua_State *, int)) \\
        F(lua_State *, lua_tothread, (lua_State *, int)) \\
        F(const char *, lua_getupvalue, (lua_State *, int, int)) \\
        F(void, lua_pushnil, (lua_State *)) \\
        F(void, lua_pushboolean, (lua_State *, int)) \\
        F(void, lua_pushnumber, (lua_State *, double)) \\
        F(void, lua_pushlstring, (lua_State *, const char *, size_t)) \\
        F(const char *, lua_pushfstring, (lua_State *, const char *, ...)) \\
        F(void, lua_pushlightuserdata, (lua_State *, void *)) \\
        F(void, lua_pushcclosure, (lua_State *, lua_CFunction, int)) \\
        F(void, lua_createtable, (lua_State *, int, int)) \\
        F(void, lua_rawget, (lua_State *, int)) \\
        F(void, lua_rawset, (lua_State *, int)) \\
        F(void, lua_rawgeti, (lua_State *, int, int)) \\
        F(void, lua_rawseti, (lua_State *, int, int)) \\
        F(int, lua_next, (lua_State *, int)) \\
        F(void, lua_pushstring, (lua_State *, const char *)) \\
        F(void, lua_setfield, (lua_State *, int, const char *)) \\
        F(void, lua_concat, (lua_State *, int)) \\
        F(int, lua_getstack, (lua_State *, int, lua_Debug *)) \\
        F(int, lua_getinfo, (lua_State *, const char *, lua_Debug *)) \\
        F(int, luaL_callmeta, (lua_State *, int, const char *)) \\
        F(int, lua_pcall, (lua_State *, int, int, int)) \\
        F(int, lua_error, (lua_State *)) \\
        F(int, lua_gc, (lua_State *, int, int)) \\
        F(int, lua_sethook, (lua_State *, lua_Hook, int, int)) \\
        F(void, luaL_openlibs, (lua_State *)) \\
        F(int, luaopen_base, (lua_State *)) \\
        F(int, luaopen_table, (lua_State *)) \\
        F(int, luaopen_string, (lua_State *)) \\
        F(int, luaopen_math, (lua_State *)) \\
        F(int, luaopen_debug, (lua_State *)) \\
        F(int, luaL_loadbuffer, (lua_State *, const char *, size_t, const char *)) \\
        F(int, luaL_ref, (lua_State *, int)) \\
        F(int, luaL_error, (lua_State *, const char *, ...)) \\
        F(int, luaL_argerror, (lua_State *, int, const char *)) \\
        F(const char *, luaL_checklstring, (lua_State *, int, size_t *)) \\
        F(double, luaL_checknumber, (lua_State *, int)) \\
        F(double, luaL_optnumber, (lua_State *, int, double)) \\
        F(const char *, lua_typename, (lua_State *, int)) \\
        F(void *, lua_newuserdata, (lua_State *, size_t)) \\
        F(void, lua_replace, (lua_State *, int)) \\
        F(void, lua_gettable, (lua_State *, int)) \\
        F(void, lua_call, (lua_State *, int, int)) \\
        F(void, luaL_checktype, (lua_State *, int, int)) \\
        F(size_t, lua_objlen, (lua_State *, int))

    #define LUA_API_POINTER(result, name, parameters) static result(*name) parameters;
    LUA_API_FUNCTIONS(LUA_API_POINTER)

    enum {
        LUA_REGISTRYINDEX = -10000,
        LUA_GLOBALSINDEX = -10002,
        LUA_FIRST_UPVALUE = -10003,
        LUA_MULTRET = -1,
        LUA_MASKCOUNT = 8,
        LUA_GCCOLLECT = 2,
        LUA_TNIL = 0,
        LUA_TBOOLEAN = 1,
        LUA_TLIGHTUSERDATA = 2,
        LUA_TNUMBER = 3,
        LUA_TSTRING = 4,
        LUA_TTABLE = 5,
        LUA_TFUNCTION = 6
    };

    /* Find them all in a library that is loaded; NULL, or what it lacks. */
    static const char *lua_find(const char *path) {
        void *library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
        if (library == NULL) return dlerror();
    #define LUA_API_FIND(result, name, parameters) \\
        if ((*(void **)&name = dlsym(library, #name)) == NULL) return #name;
        LUA_API_FUNCTIONS(LUA_API_FIND)
        return NULL;
    }
    """
    ctypedef struct lua_State
    ctypedef struct lua_Debug:
        const char* source
        int currentline
    ctypedef int (*lua_CFunction)(lua_State*) noexcept
    ctypedef void* (*lua_Alloc)(void*, void*, size_t, size_t) noexcept nogil
    ctypedef void (*lua_Hook)(lua_State*, void*) noexcept
    enum:
        LUA_REGISTRYINDEX
        LUA_GLOBALSINDEX
        LUA_FIRST_UPVALUE
        LUA_MULTRET
        LUA_MASKCOUNT
        LUA_GCCOLLECT
        LUA_TNIL
        LUA_TBOOLEAN
        LUA_TLIGHTUSERDATA
        LUA_TNUMBER
        LUA_TSTRING
        LUA_TTABLE
        LUA_TFUNCTION
    const char* lua_find(const char* path)
    lua_State* lua_newstate(lua_Alloc allocate, void* context) noexcept
    void lua_close(lua_State* lua) noexcept
    lua_Alloc lua_getallocf(lua_State* lua, void** context) noexcept
    int lua_checkstack(lua_State* lua, int count) noexcept
    int lua_gettop(lua_State* lua) noexcept
    void lua_settop(lua_State* lua, int index) noexcept
    void lua_pushvalue(lua_State* lua, int index) noexcept
    int lua_type(lua_State* lua, int index) noexcept
    int lua_isnumber(lua_State* lua, int index) noexcept
    int lua_toboolean(lua_State* lua, int index) noexcept
    double lua_tonumber(lua_State* lua, int index) noexcept
    const char* lua_tolstring(lua_State* lua, int index, size_t* size) noexcept
    void* lua_touserdata(lua_State* lua, int index) noexcept
    lua_CFunction lua_tocfunction(lua_State* lua, int index) noexcept
    lua_State* lua_tothread(lua_State* lua, int index) noexcept
    const char* lua_getupvalue(lua_State* lua, int index, int number) noexcept
    void lua_pushnil(lua_State* lua) noexcept
    void lua_pushboolean(lua_State* lua, int value) noexcept
    void lua_pushnumber(lua_State* lua, double value) noexcept
    void lua_pushlstring(lua_State* lua, const char* data, size_t size) noexcept
    const char* lua_pushfstring(lua_State* lua, const char* text, ...) noexcept
    void lua_pushlightuserdata(lua_State* lua, void* pointer) noexcept
    void lua_pushcclosure(lua_State* lua, lua_CFunction function, int count) noexcept
    void lua_createtable(lua_State* lua, int places, int names) noexcept
    void lua_rawget(lua_State* lua, int index) noexcept
    void lua_rawset(lua_State* lua, int index) noexcept
    void lua_rawgeti(lua_State* lua, int index, int place) noexcept
    void lua_rawseti(lua_State* lua, int index, int place) noexcept
    int lua_next(lua_State* lua, int index) noexcept
    void lua_pushstring(lua_State* lua, const char* text) noexcept
    void lua_setfield(lua_State* lua, int index, const char* name) noexcept
    void lua_concat(lua_State* lua, int count) noexcept
    int lua_getstack(lua_State* lua, int level, lua_Debug* frame) noexcept
    int lua_getinfo(lua_State* lua, const char* fields, lua_Debug* frame) noexcept
    int luaL_callmeta(lua_State* lua, int index, const char* name) noexcept
    int lua_pcall(lua_State* lua, int arguments, int results, int handler) noexcept
    int lua_error(lua_State* lua) noexcept
    int lua_gc(lua_State* lua, int action, int value) noexcept
    int lua_sethook(lua_State* lua, lua_Hook hook, int mask, int count) noexcept
    void luaL_openlibs(lua_State* lua) noexcept
    int luaopen_base(lua_State* lua) noexcept
    int luaopen_table(lua_State* lua) noexcept
    int luaopen_string(lua_State* lua) noexcept
    int luaopen_math(lua_State* lua) noexcept
    int luaopen_debug(lua_State* lua) noexcept
    int luaL_loadbuffer(lua_State* lua, const char* text, size_t size, const char* name) noexcept
    int luaL_ref(lua_State* lua, int index) noexcept
    int luaL_error(lua_State* lua, const char* text, ...) noexcept
    int luaL_argerror(lua_State* lua, int place, const char* text) noexcept
    const char* luaL_checklstring(lua_State* lua, int place, size_t* size) noexcept
    double luaL_checknumber(lua_State* lua, int place) noexcept
    double luaL_optnumber(lua_State* lua, int place, double otherwise) noexcept
    const char* lua_typename(lua_State* lua, int kind) noexcept
    void* lua_newuserdata(lua_State* lua, size_t size) noexcept
    void lua_replace(lua_State* lua, int index) noexcept
    void lua_gettable(lua_State* lua, int index) noexcept
    void lua_call(lua_State* lua, int arguments, int results) noexcept
    void luaL_checktype(lua_State* lua, int place, int kind) noexcept
    size_t lua_objlen(lua_State* lua, int index) noexcept

cdef const char* missing = lua_find(lua51.__file__.encode())
if missing != NULL:
    raise ImportError(
        f"{lua51.__file__} does not show its Lua ({missing.decode()}): install lupa from its wheel"
    )


cdef extern from *:
    """
    #include <locale.h>
    #ifdef __APPLE__
    #include <xlocale.h>
    #endif
    """
    ctypedef void* locale_t
    enum:
        LC_ALL_MASK
    locale_t newlocale(int parts, const char* name, locale_t base) noexcept
    locale_t uselocale(locale_t locale) noexcept

# Lua formats and parses numbers in the process's locale, which may differ between nodes. A thread
# switches to the C locale while it runs Lua.
cdef locale_t plain_locale = newlocale(LC_ALL_MASK, b"C", <locale_t> NULL)
if plain_locale == <locale_t> NULL:
    raise MemoryError("no memory for a locale")


cdef struct Bounds:
    size_t used, most  # bytes
    bint strict  # whether more than `most` is refused
    bint is_metered  # whether work outside the interpreter is charged; see _lua_meter.pxi
    bint meters_comparisons  # of long strings, too
    long long steps_left
    long long next_breath  # other threads get a turn when `steps_left` falls below this
    long long reply_left  # steps left for converting the script's result
    int64_t random_state  # of `math.random`
    const char* too_long  # the error raised when the steps run out
    size_t too_long_size
    PyObject* state  # the State that owns these limits
    Heap heap  # if it has one


cdef void* allocate(void* context, void* block, size_t old_size, size_t size) noexcept nogil:
    cdef Bounds* bounds = <Bounds*> context
    if size == 0:
        free(block)
        bounds.used -= old_size
        return NULL
    if bounds.strict and size > old_size and bounds.used + (size - old_size) > bounds.most:
        return NULL
    block = realloc(block, size)
    if block != NULL:
        bounds.used += size - old_size
    return block


cdef inline Bounds* bounds_of(lua_State* lua) noexcept:
    cdef void* context
    lua_getallocf(lua, &context)
    return <Bounds*> context
