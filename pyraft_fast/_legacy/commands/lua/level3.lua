-- What agreement level 3 changes in the sandbox: library functions are charged for their work, and
-- scripts get the rest of what Redis offers. Level 2 must keep its exact step counts, so these are
-- replacements rather than branches in sandbox.lua.

local sandbox = ...
local base, passing, is_over = sandbox.base, sandbox.passing, sandbox.is_over
local spend, priced, shifting, resuming = sandbox.meter()

local function library(name) return debug.getmetatable(base[name]).__index end

local redis, strings, tables = library("redis"), library("string"), library("table")

-- Prices: steps per call, per unit of input and per byte of output

local PRICES = {
  [base] = { tonumber = { 2, 1 / 16 }, unpack = { 2 } },
  [tables] = { concat = { 4, 8, 1 / 32 }, sort = { 4, 32 }, maxn = { 2, 2 }, foreachi = { 2, 2 } },
  [strings] = {
    byte = { 0 }, char = { 2 }, format = { 16, 0, 1 / 32 }, sub = { 0, 0, 1 / 128 },
    lower = { 2, 1 / 8 }, upper = { 2, 1 / 8 }, reverse = { 2, 1 / 8 }, gsub = { 4, 0, 1 / 64 },
  },
}
for functions, prices in next, PRICES do
  for name, price in next, prices do functions[name] = priced(functions[name], unpack(price)) end
end
tables.insert, tables.remove = shifting(table.insert, 3), shifting(table.remove, 2)
strings.gfind = strings.gmatch

local function charged_for_result(work, steps_per_byte)
  return function(...)
    local text = work(...)
    spend(#text * steps_per_byte)
    return text
  end
end

local function charged_for_argument(work, steps_per_byte)
  return function(...)
    local text = ...
    if type(text) == "string" then spend(#text * steps_per_byte) end
    return work(...)
  end
end

strings.rep = charged_for_result(strings.rep, 1 / 4)

local msgpack = library("cmsgpack")
msgpack.pack = charged_for_result(msgpack.pack, 1 / 4)
msgpack.unpack = charged_for_argument(msgpack.unpack, 1 / 64)

-- Lua turns hooks off while it handles an error raised by one, so nothing could stop the handler.
function base.xpcall(work, handler)
  return passing(xpcall(work, function(raised)
    if is_over() then return raised end
    return handler(raised)
  end))
end

-- redis.*

local function reply_from_text(make)
  return function(...)
    if select("#", ...) == 1 and type((...)) == "string" then return make(...) end
    return { err = "ERR wrong number or type of arguments" }
  end
end

redis.status_reply = reply_from_text(function(text) return { ok = text } end)

-- The first word is the error code, unless it is the only word.
redis.error_reply = reply_from_text(function(text)
  text = text:gsub("^%-", ""):gsub("[\r\n]+$", "")
  return { err = text:find(" ", 1, true) and text or "ERR " .. text }
end)

function redis.acl_check_cmd(...)
  local ok, result = sandbox.may_call(...)
  if not ok then error(result, 0) end
  return result
end

-- cjson: settings last until the script ends

local function complete_json(json, settings)
  for name, setting in next, settings do json[name] = setting end
  json.encode = charged_for_result(json.encode, 1)
  json.decode = charged_for_argument(json.decode, 1 / 2)
  function json.new() return complete_json(sandbox.new_json(json.null)) end
  return json
end

complete_json(library("cjson"), sandbox.json_settings)

-- Coroutines

local COROUTINE_STEPS = 200 -- covers the instructions that one runs before its first hook
local create, raw_resume = priced(coroutine.create, COROUTINE_STEPS), resuming(coroutine.resume)

local function resumed(ok, ...)
  passing(ok, (...))
  return ok, ...
end

local function resume(...) return resumed(raw_resume(...)) end

local function unwrapped(ok, ...)
  if not ok then error((...), 0) end
  return ...
end

base.coroutine = sandbox.shielded({
  create = create, resume = resume, running = coroutine.running, status = coroutine.status,
  yield = coroutine.yield,
  wrap = function(work)
    local thread = create(work)
    return function(...) return unwrapped(resume(thread, ...)) end
  end,
})

-- Memory use differs from node to node, so scripts can neither see nor steer the collector.

function base.gcinfo() return 0 end
function base.collectgarbage(action) return action == "step" or 0 end

-- Returns a function that completes the globals of each new environment.
return function(globals)
  local compile = charged_for_argument(globals.loadstring, 2)
  globals.loadstring = compile
  function globals.load(read, name)
    local parts = {}
    for part in read do
      if part == "" then break end
      parts[#parts + 1] = part
    end
    return compile(tables.concat(parts), name)
  end
end
