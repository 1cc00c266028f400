-- The environment of scripts, and the code that runs them. Each interpreter loads it once. It
-- receives `host` from Python and helpers from `ext/lua/_lua.pyx`, and returns the functions that
-- Python calls.
--
-- A script must do the same on every node, so it never sees an address, a clock, or an order that
-- depends on either. Instructions in this file count towards a script's steps: changing a function
-- that scripts call needs a new agreement level (see level3.lua, and the end of this file).

local host, call, set_protocol, bounded, is_over, are_empty, bounded_unpack, search, meter = ...
local getmetatable, next, rawget, rawset, select, setfenv, setmetatable, tostring, type =
  getmetatable, next, rawget, rawset, select, setfenv, setmetatable, tostring, type
local error, loadstring, pcall, xpcall = error, loadstring, pcall, xpcall
local getinfo = debug.getinfo
local rep, sub = string.rep, string.sub

local readonly = { __newindex = function() error("Attempt to modify a readonly table", 2) end }

-- Libraries are read-only. Otherwise a change would reach the next script, except on a node that
-- restarted in between. `table.insert` bypasses `__newindex`, so we also clean up after each
-- script.
local shields = {}

local function shielded(library)
  local shield = setmetatable({}, {
    __index = library, __newindex = readonly.__newindex, __metatable = false,
  })
  shields[#shields + 1] = shield
  return shield
end

local function clean()
  if are_empty(shields) then return end
  for at = 1, #shields do
    local shield = shields[at]
    while next(shield) ~= nil do rawset(shield, next(shield), nil) end
  end
end

local function with(library, others)
  local all = {}
  for name, value in next, library do all[name] = value end
  for name, value in next, others do all[name] = value or nil end
  return shielded(all)
end

-- These errors always end a script: its pcall cannot catch them, and its xpcall handler cannot
-- replace them. For a command's error, pcall returns the message.

local ENDS = { [host.out_of_memory] = true, [host.too_long] = true }
local stopped

local function passing(ok, ...)
  if not ok and ENDS[...] then stopped = ... end
  if not ok and not stopped and is_over() then stopped = host.too_long end
  if stopped then error(stopped, 0) end
  local raised = ...
  if not ok and type(raised) == "table" and type(raised.err) == "string" then
    return false, raised.err
  end
  return ok, ...
end

-- Replacements for functions that would reveal addresses

local OBJECTS = { ["function"] = true, table = true, thread = true, userdata = true }

local function check_keys(values, level)
  for key in next, values do
    if OBJECTS[type(key)] then
      error("the order of a table whose keys are objects is not the same on every node", level or 3)
    end
  end
end
if host.is_isolated then check_keys = function() end end
local function ordered_next(values, key)
  if key == nil and type(values) == "table" then check_keys(values) end
  return next(values, key)
end

local function ordered_pairs(values)
  if type(values) == "table" then check_keys(values) end
  return next, values, nil
end

local function ordered_foreach(values, work)
  if type(values) == "table" then check_keys(values) end
  return table.foreach(values, work)
end

-- `getmetatable` can be misled by a `__metatable` field; `tostring` cannot.
local metatable_of = host.level3 and debug.getmetatable or getmetatable

local function shown(...)
  if select("#", ...) == 0 then error("bad argument #1 to 'tostring' (value expected)", 2) end
  local value = ...
  local kind = type(value)
  if OBJECTS[kind] then
    local meta = metatable_of(value)
    if type(meta) ~= "table" or not rawget(meta, "__tostring") then return kind end
  end
  return tostring(value)
end

-- For text that a script can read. Level 2 must keep the step count of the built-in function.
local as_text = host.level3 and shown or tostring

local function safe_setmetatable(value, meta)
  if type(meta) == "table" and rawget(meta, "__mode") then
    error("weak tables are not the same on every node", 2)
  end
  return setmetatable(value, meta)
end

local function bounded_rep(text, count)
  if #text * count > host.text_bytes_max then error("resulting string too large", 2) end
  return rep(text, #text > 0 and count or 0) -- repeating "" would loop without counting steps
end

-- redis.*

local source -- the chunk name in errors: "@user_script" or "@user_function"
local running -- the name of the script or function

local function line()
  for level = 3, 20 do
    local info = getinfo(level, "Sl")
    if not info then break end
    if info.source == source then return info.currentline end
  end
end

local function redis_pcall(...)
  local reply, is_error = call(...)
  if is_error then reply.source, reply.line = source, line() end
  return reply
end

local function redis_call(...)
  local reply, is_error = call(...)
  if is_error then
    reply.source, reply.line = source, line()
    error(reply, 0)
  end
  return reply
end

local function one_text(name, ...)
  if select("#", ...) ~= 1 or type(...) ~= "string" then
    error("wrong number or type of arguments", 3)
  end
  return ...
end

local function error_reply(...)
  local text = one_text("error_reply", ...)
  if sub(text, 1, 1) == "-" then return { err = sub(text, 2) } end
  return { err = "ERR " .. text }
end

local function status_reply(...) return { ok = one_text("status_reply", ...) } end

local function sha1hex(...)
  if select("#", ...) ~= 1 then error("wrong number of arguments", 2) end
  return host.sha1hex(as_text(...))
end

local function log(level, ...)
  if select("#", ...) == 0 then
    error("redis.log() requires two arguments or more.", 2)
  elseif type(level) ~= "number" then
    error("First argument must be a number (log level).", 2)
  elseif level < 0 or level > 3 then
    error("Invalid debug level.", 2)
  end
end
if host.level4 then log = assert(loadstring(host.level4, "=level4"))(host.log) end
local function setresp(...)
  local version = ...
  if select("#", ...) ~= 1 then error("redis.setresp() requires one argument.", 2) end
  if version ~= 2 and version ~= 3 then error("RESP version must be 2 or 3.", 2) end
  set_protocol(version)
end

-- Python functions return a success flag, followed by their results or an error message.

local function checked(ok, ...)
  if not ok then error(..., 3) end
  return ...
end

local function wrapped(call)
  return function(...) return checked(call(...)) end
end

local function all_wrapped(calls)
  local library = {}
  for name, call in next, calls do library[name] = wrapped(call) end
  return library
end

-- The `redis` table

local redis = shielded({
  call = redis_call, pcall = redis_pcall, error_reply = error_reply, status_reply = status_reply,
  sha1hex = sha1hex, log = log, setresp = setresp,
  -- Older replication modes and the debugger: accepted and ignored.
  replicate_commands = function() return true end, set_repl = function() end,
  breakpoint = function() return false end, debug = function() end,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number,
})

-- The restricted environment in which a library is loaded

local registered -- its functions, in order and by name; nil once loading is done

local function refuse(text) error({ err = "ERR " .. text }, 0) end

local function text_of(value)
  return type(value) == "number" and tostring(value) or type(value) == "string" and value
end

local readers = {
  function_name = function(entry, value)
    entry[1] = text_of(value)
    if not entry[1] then
      refuse("function_name argument given to redis.register_function must be a string")
    end
  end,
  description = function(entry, value)
    entry[2] = text_of(value)
    if not entry[2] then
      refuse("description argument given to redis.register_function must be a string")
    end
  end,
  callback = function(entry, value)
    if type(value) ~= "function" then
      refuse("callback argument given to redis.register_function must be a function")
    end
    entry.callback = value
  end,
  flags = function(entry, value)
    if type(value) ~= "table" then
      refuse("flags argument to redis.register_function must be a table representing function flags")
    end
    for at, flag in ipairs(value) do
      if not host.flags[flag] then refuse("unknown flag given") end
      entry[3][at] = flag
    end
  end,
}

local function read_function(...)
  local entry, count = { false, false, {} }, select("#", ...)
  if count < 1 or count > 2 then
    refuse("wrong number of arguments to redis.register_function")
  elseif count == 2 then
    local name, callback = ...
    entry[1], entry.callback = text_of(name), callback
    if not entry[1] then
      refuse("first argument to redis.register_function must be a string")
    elseif type(callback) ~= "function" then
      refuse("second argument to redis.register_function must be a function")
    end
  elseif type(...) ~= "table" then
    refuse("calling redis.register_function with a single argument is only applicable to Lua " ..
      "table (representing named arguments).")
  else
    for name, value in next, (...) do
      if not readers[name] then refuse("unknown argument given to redis.register_function") end
      readers[name](entry, value)
    end
    if not entry[1] then
      refuse("redis.register_function must get a function name argument")
    elseif not entry.callback then
      refuse("redis.register_function must get a callback argument")
    end
  end
  return entry
end

local function register_function(...)
  if not registered then
    refuse("redis.register_function can only be called on FUNCTION LOAD command")
  end
  local entry = read_function(...)
  if not string.find(entry[1], "^[%w_]+$") then
    refuse("Library names can only contain letters, numbers, or underscores(_) and must be at " ..
      "least one character long")
  elseif registered.by_name[entry[1]] then
    refuse("Function already exists in the library")
  end
  registered[#registered + 1] = entry
  registered.by_name[entry[1]] = entry.callback
end

local function no_global(_, name)
  error("Script attempted to access nonexistent global variable '" .. as_text(name) .. "'", 2)
end

local while_loading = shielded(setmetatable({
  register_function = register_function, log = log,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number,
}, { __index = no_global }))
local valkey_names = host.level4 and setmetatable({ server = while_loading }, { __index = no_global })
local function part(name) return assert(loadstring(host[name], "=" .. name)) end
local beneath_library = valkey_names or no_global -- no line may move; see level4.lua
local texts = search()
texts.rep, texts.dump = bounded_rep, false
STRING_STOP, NUMBER_START, NUMBER_TOKEN = unpack(host.json_patterns) -- for json.lua
local new_json = part("json")
local json, json_settings, reset_json = new_json(newproxy())
local base = {
  _VERSION = _VERSION, assert = assert, error = error, ipairs = ipairs, rawequal = rawequal,
  rawget = rawget, rawset = rawset, select = select, tonumber = tonumber, type = type,
  unpack = bounded_unpack, next = ordered_next, pairs = ordered_pairs, tostring = shown,
  setmetatable = safe_setmetatable,
  getmetatable = function(value) if type(value) == "table" then return getmetatable(value) end end,
  pcall = function(...) return passing(pcall(...)) end,
  xpcall = function(...) return passing(xpcall(...)) end,
  string = with(string, texts),
  table = with(table, { foreach = ordered_foreach }),
  math = with(math, { random = wrapped(host.random), randomseed = wrapped(host.random_seed) }),
  os = shielded({ clock = function() return 0 end }),
  bit = shielded(all_wrapped(host.bit)),
  struct = shielded(all_wrapped(host.struct)),
  cjson = shielded(json),
  cmsgpack = shielded(part("msgpack")(host.double_bytes, host.double_of, check_keys)),
  redis = redis, server = redis,
}
getmetatable("").__index = base.string
getmetatable("").__metatable = false

local complete_globals = host.level3 and part("level3")({
  base = base, passing = passing, is_over = is_over, meter = meter, shielded = shielded,
  may_call = host.may_call, new_json = new_json, json_settings = json_settings,
})

-- Running a script

setmetatable(base, { __index = no_global })
local beneath = { __index = base }

local scripts = {} -- compiled scripts and libraries, by name
local environments = {} -- the environment that each script was last given

local function compile(name, text, shown)
  local trouble
  scripts[name], trouble = loadstring(text, shown)
  return not trouble, trouble
end

-- Turns a raised value into the error message for the caller.

local function explained(raised)
  if stopped or ENDS[raised] then
    stopped = stopped or raised
    return stopped
  end
  local text, from, at = "ERR " .. tostring(raised), source
  if type(raised) == "table" then
    text, from, at = rawget(raised, "err"), rawget(raised, "source"), rawget(raised, "line")
    if type(text) ~= "string" then text = "ERR unknown error" end
  else
    at = line()
  end
  if type(from) == "string" and type(at) == "number" then
    text = text .. " script: " .. running .. ", on " .. from .. ":" .. at .. "."
  end
  return text
end

-- The globals on top of `base`. The next script reuses them unless this one changed them.

local environment, globals

local function environment_of(globals)
  local mine = setmetatable({}, {
    __index = setmetatable(globals, beneath), __newindex = readonly.__newindex, __metatable = false,
  })
  globals._G = mine
  globals.loadstring = function(text, name)
    if type(text) ~= "string" or sub(text, 1, 1) == "\27" then return nil, "no text of a script" end
    local made, trouble = loadstring(text, name or source)
    if ENDS[trouble] then
      stopped = trouble
      error(trouble, 0)
    end
    return made and setfenv(made, mine), trouble
  end
  if complete_globals then complete_globals(globals) end
  return mine
end

local function renew()
  globals = { redis = redis } -- every script uses it, and this saves a lookup
  environment = environment_of(globals)
end

renew()

local function finished(reply, ok)
  clean()
  reset_json()
  if next(environment) ~= nil then renew() end
  if stopped then return false, stopped end
  return ok, reply
end

local function run(name, keys, argv)
  local script = scripts[name]
  globals.KEYS, globals.ARGV = keys, argv
  if environments[name] ~= environment then
    setfenv(script, environment)
    environments[name] = environment
  end
  source, running, stopped = "@user_script", name, nil
  return finished(bounded(explained, script))
end

-- A library is loaded afresh for each call, because other nodes might lack what an earlier call
-- left in its variables. Without a name, this returns the list of its functions.

local function run_library(library, name, keys, argv)
  source, running, stopped = "@user_function", name or library, nil
  local own = { redis = while_loading }
  local load = scripts[library]
  setfenv(load, environment_of(own))
  setmetatable(own, { __index = beneath_library })
  registered = { by_name = {} }
  local function work()
    load()
    local functions = registered
    registered = nil
    if not name then return functions end
    own.redis = nil
    setmetatable(own, beneath)
    return functions.by_name[name](keys, argv)
  end
  local reply, ok = bounded(explained, work)
  registered = nil
  return finished(reply, ok)
end

if not host.is_isolated then return compile, run, run_library end

-- From level 5 on, each run starts from a saved heap. Addresses and the collector are then the same
-- on every node, and nothing needs to be cleaned up. Allocations decide where objects lie, so any
-- change to the Lua files, or to `host`, needs a new level.

base.next, base.pairs, base.setmetatable = next, pairs, setmetatable

local explain = explained
function explained(raised) return explain(type(raised) == "table" and raised or shown(raised)) end

function finished(reply, ok) return ok and not stopped, stopped or reply end

local function compile_and_collect(name, text, chunk_name)
  local ok, trouble = compile(name, text, chunk_name)
  if #text > 4096 then collectgarbage() end -- or each run would collect the parser's garbage
  return ok, trouble
end

BALLAST = select(10, ...)()
collectgarbage()
return compile_and_collect, run, run_library
