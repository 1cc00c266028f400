-- The functions and libraries that scripts have. A change needs a new agreement level; see
-- sandbox.lua.

local fetch, script = ...
local host = fetch("host")
local lua, native = host.lua, host.native
local error, ipairs, loadstring, next, pcall, select, setfenv, type, xpcall =
  lua.error, lua.ipairs, lua.loadstring, lua.next, lua.pcall, lua.select, lua.setfenv, lua.type,
  lua.xpcall
local coroutine, math, string, table = lua.coroutine, lua.math, lua.string, lua.table
local spend, priced, shifting, resuming = native.meter()
local fatal, shown = native.fatal, native.shown
local tonumber = priced(lua.tonumber, 2, 1 / 16)

-- A library takes a number wherever it takes a string.
local function is_text(value) return type(value) == "string" or type(value) == "number" end

-- A script's pcall cannot catch an error that ends it, and its xpcall cannot replace that.

local function check_stop(raised)
  local ending = fatal(raised)
  if ending then error(ending, 0) end
end

local function caught(ok, ...)
  if ok then return ok, ... end
  local raised = ...
  check_stop(raised)
  if type(raised) == "table" and type(raised.err) == "string" then
    return false, raised.err -- of a command
  end
  return false, raised
end

local function limited_pcall(...) return caught(pcall(...)) end

-- Lua turns hooks off while it handles an error raised by one, so nothing could stop the handler.
local function limited_xpcall(work, handler)
  return caught(xpcall(work, function(raised)
    if fatal(raised) then return raised end
    return handler(raised)
  end))
end

-- string, table and math. Prices are steps per call, per unit of input and per byte of output.

local PRICES = {
  [table] = { concat = { 4, 8, 1 / 32 }, sort = { 4, 32 }, maxn = { 2, 2 }, foreachi = { 2, 2 } },
  [string] = {
    byte = { 0 }, char = { 2 }, format = { 16, 0, 1 / 32 }, sub = { 0, 0, 1 / 128 },
    lower = { 2, 1 / 8 }, upper = { 2, 1 / 8 }, reverse = { 2, 1 / 8 }, gsub = { 4, 0, 1 / 64 },
  },
}

for name, search in next, native.search() do string[name] = search end
string.gfind, string.dump = string.gmatch, nil
string.rep = native.repeating(string.rep, host.text_bytes_max)
table.insert, table.remove = shifting(table.insert, 3), shifting(table.remove, 2)
math.random, math.randomseed = native.make_random(host.seed), native.seed_random
for _, library in ipairs({ table, string }) do
  for name, price in next, PRICES[library] do
    library[name] = priced(library[name], lua.unpack(price))
  end
end

local concat, find, gsub, sub = table.concat, string.find, string.gsub, string.sub

-- coroutine

local COROUTINE_STEPS = 200 -- covers the instructions that one runs before its first hook
local create, raw_resume = priced(coroutine.create, COROUTINE_STEPS), resuming(coroutine.resume)

local function resumed(ok, ...)
  if not ok then check_stop((...)) end
  return ok, ...
end

local function resume(...) return resumed(raw_resume(...)) end

local function unwrapped(ok, ...)
  if not ok then error((...), 0) end
  return ...
end

coroutine.create, coroutine.resume = create, resume

function coroutine.wrap(work)
  local thread = create(work)
  return function(...) return unwrapped(resume(thread, ...)) end
end

-- redis

local function reply_from_text(make)
  return function(...)
    if select("#", ...) == 1 and type((...)) == "string" then return make(...) end
    return { err = "ERR wrong number or type of arguments" }
  end
end

local function status_reply(text) return { ok = text } end

-- The first word is the error code, unless it is the only word.
local function error_reply(text)
  text = gsub(gsub(text, "^%-", ""), "[\r\n]+$", "")
  return { err = find(text, " ", 1, true) and text or "ERR " .. text }
end

local host_sha1hex, host_log, may_call = host.sha1hex, host.log, host.may_call
local set_protocol = native.set_protocol

local function sha1hex(...)
  if select("#", ...) ~= 1 then error("wrong number of arguments", 2) end
  return host_sha1hex(is_text(...) and shown(...) or "")
end

local function log(level, ...)
  if select("#", ...) == 0 then error("redis.log() requires two arguments or more.", 2) end
  level = tonumber(level)
  if not level then error("First argument must be a number (log level).", 2) end
  if not (level >= 0 and level <= 3) then error("Invalid debug level.", 2) end
  local parts = {}
  for _, part in ipairs({ ... }) do
    if is_text(part) then
      parts[#parts + 1] = sub(part, 1, 1000)
    end
  end
  host_log(level, concat(parts, " "))
end

local function setresp(...)
  local version = tonumber((...))
  if select("#", ...) ~= 1 then error("redis.setresp() requires one argument.", 2) end
  if version ~= 2 and version ~= 3 then error("RESP version must be 2 or 3.", 2) end
  set_protocol(version)
end

local function acl_check_cmd(...)
  local ok, result = may_call(...)
  if not ok then error(result, 0) end
  return result
end

local function ignored() end

local redis = {
  call = native.redis_call, pcall = native.redis_pcall,
  error_reply = reply_from_text(error_reply), status_reply = reply_from_text(status_reply),
  sha1hex = sha1hex, log = log, setresp = setresp, acl_check_cmd = acl_check_cmd,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = "7.4.0", REDIS_VERSION_NUM = 0x070400,
  -- Older replication modes and the debugger: accepted and ignored.
  replicate_commands = function() return true end, set_repl = ignored,
  breakpoint = function() return false end, debug = ignored,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
}

-- Basic functions

local function load_text(text, name)
  if not is_text(text) or sub(text, 1, 1) == "\27" then return nil, "no text of a script" end
  text = shown(text)
  spend(2 * #text)
  local chunk, trouble = loadstring(text, name or script.source)
  if not chunk then
    check_stop(trouble)
    return nil, trouble
  end
  return setfenv(chunk, script.environment)
end

local function load_parts(read, name)
  local parts = {}
  for part in read do
    if part == "" then break end
    parts[#parts + 1] = part
  end
  return load_text(concat(parts), name)
end

local getmetatable = lua.getmetatable

local function table_metatable(value)
  if type(value) == "table" then return getmetatable(value) end
end

return {
  _VERSION = "Lua 5.1", assert = lua.assert, error = error, ipairs = ipairs, next = next,
  pairs = lua.pairs, rawequal = lua.rawequal, rawget = lua.rawget, rawset = lua.rawset,
  select = select, getmetatable = table_metatable, setmetatable = lua.setmetatable, type = type,
  tonumber = tonumber, tostring = native.tostring, unpack = priced(native.unpack, 2),
  pcall = limited_pcall, xpcall = limited_xpcall, load = load_parts, loadstring = load_text,
  -- Scripts can neither see nor steer the collector.
  gcinfo = function() return 0 end,
  collectgarbage = function(action) return action == "step" or 0 end,

  redis = redis, string = string, table = table, math = math, coroutine = coroutine,
  os = { clock = function() return 0 end },
  bit = native.bit, struct = native.struct,
  cjson = loadstring(fetch("json"))(host, script.json_settings),
  cmsgpack = {
    pack = native.pack_msgpack, unpack = native.unpack_msgpack,
    unpack_one = native.unpack_one_msgpack, unpack_limit = native.unpack_limit_msgpack,
    _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0",
  },
}
