-- Prepares scripts to run. An interpreter loads this file once and saves its heap. For each script
-- it restores that heap, calls `compile` and an `open_` function, and saves what the script can
-- still reach. Every run starts from that image.
--
-- So addresses and the collector are the same on every node, and nothing needs to be cleaned up.
-- But allocations decide where objects lie, and instructions count as the script's steps: any
-- change to the Lua files or to `host` needs a new agreement level.

local fetch = ... -- returns "host" from engine.py, or the bytecode of another Lua file
local host = fetch("host")
local lua, native = host.lua, host.native
local error, loadstring, next, setmetatable, type =
  lua.error, lua.loadstring, lua.next, lua.setmetatable, lua.type
local find, refuse_write, shown = lua.string.find, native.refuse_write, native.shown

local function read_only(values)
  return setmetatable({}, { __index = values, __newindex = refuse_write, __metatable = false })
end

local function refuse_global(name)
  error("Script attempted to access nonexistent global variable '" .. shown(name) .. "'", 3)
end

-- Each run copies its image, so an image has only the globals that occur in the script's text. If
-- a script computes another name, as in `redis["p" .. "call"]`, its run loads globals.lua again.

local globals = {}
local script = { environment = read_only(globals), source = false, json_settings = {} }
local all_globals

local function load_globals()
  all_globals = all_globals or loadstring(fetch("globals"))(fetch, script)
  return all_globals
end

local function library_view(library, words)
  local members, names = {}, " "
  for name, value in next, load_globals()[library] do
    if words[name] then members[name] = value end
    names = names .. name .. " "
  end
  -- Scripts often ask for what is not there, such as the field `err` of a string.
  local function find_member(_, name)
    if type(name) == "string" and find(names, " " .. name .. " ", 1, true) then
      return load_globals()[library][name]
    end
  end
  return read_only(setmetatable(members, { __index = find_member }))
end

local function new_global(name, words)
  if name == "_G" then return script.environment end
  if name == "server" then return globals.redis end
  local value = load_globals()[name]
  if type(value) == "table" then return library_view(name, words) end
  return value
end

local function find_global(_, name)
  local value = new_global(name, {})
  if value == nil then refuse_global(name) end
  globals[name] = value
  return value
end

-- Defines the globals among `words`, and lets go of the others.
local function define_globals(words)
  setmetatable(globals, { __index = find_global })
  globals.string = lua.debug.getmetatable("").__index
  if words.server then globals.redis = new_global("redis", words) end
  for word in next, words do
    if lua.rawget(globals, word) == nil then
      local value = new_global(word, words)
      if value ~= nil then globals[word] = value end
    end
  end
  all_globals = nil
end

-- The functions that Python calls. Each returns a success flag and an error message.

local script_name, chunk, words

local function compile(name, text, chunk_name)
  local trouble
  script_name, script.source = name, chunk_name
  chunk, trouble = loadstring(text, chunk_name)
  if not chunk then return false, trouble end
  lua.setfenv(chunk, script.environment)
  words = {}
  for word in lua.string.gmatch(text, "[%w_]+") do words[word] = true end
  lua.debug.setmetatable("", { __index = library_view("string", words), __metatable = false })
  return true
end

local function open_script()
  define_globals(words)
  globals.KEYS, globals.ARGV = false, false
  native.set_script(script_name, script.source, function(keys, arguments)
    globals.KEYS, globals.ARGV = keys, arguments
    return chunk()
  end)
  return true
end

-- While a library is loaded it can only register functions and log. A call without the name of a
-- function returns the list of them.
local function open_library()
  local strict = { __index = function(_, name) refuse_global(name) end }
  local redis, finish = loadstring(fetch("library"))(host, all_globals.redis)
  globals.redis = read_only(setmetatable(redis, strict))
  globals.server, globals._G = globals.redis, script.environment
  globals.load, globals.loadstring = all_globals.load, all_globals.loadstring
  setmetatable(globals, strict)
  native.set_script(script_name, script.source, false)
  local raised, ok = native.bounded(native.explain, chunk)
  if not ok then return false, raised end
  local list, callbacks = finish()
  for name in next, globals do globals[name] = nil end
  define_globals(words)
  native.set_script(script_name, script.source, function(keys, arguments, name)
    if name == "" then return list end
    return callbacks[name](keys, arguments)
  end)
  return true
end

load_globals()
lua.debug.getregistry().ballast = native.ballast()
return compile, open_script, open_library
