/**
 * The Lua code that builds the sandbox and the Lua 5.1 library of a new state. It receives the
 * libraries as arguments, and returns the table of globals and its read-only view.
 */
export const PRELUDE = `
local G, coroutine, math, string, table, redis, cjson, cmsgpack, struct, bit, host = ...
local error, next, type, select, rawget, rawset = error, next, type, select, rawget, rawset
local pcall, load, setmetatable, tonumber = pcall, load, setmetatable, tonumber
local READ_ONLY = "Attempt to modify a readonly table"

local contents = {}
local function readOnly(content)
  local view = setmetatable({}, {
    __index = content,
    __newindex = function() error(READ_ONLY, 2) end,
    __pairs = function()
      return function(_, key) return next(content, key) end
    end,
    __metatable = false,
  })
  contents[view] = content
  return view
end

local globals = setmetatable({}, { __index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end })
local env = readOnly(globals)
for name in ("assert error getmetatable ipairs next pairs rawequal select tostring type xpcall")
  :gmatch("%S+") do globals[name] = G[name] end
globals._G, globals._VERSION, globals.unpack = env, "Lua 5.1", table.unpack

function globals.rawget(t, key) return (rawget(contents[t] or t, key)) end
function globals.rawset(t, key, value)
  if contents[t] then error(READ_ONLY, 0) end
  return (rawset(t, key, value))
end
-- A finalizer could run during the script of another caller. Lua 5.1 ignores it on tables.
function globals.setmetatable(t, meta)
  if contents[t] then error(READ_ONLY, 0) end
  local finalizer = nil
  if type(meta) == "table" then finalizer = rawget(meta, "__gc") end
  if finalizer == nil then return (setmetatable(t, meta)) end
  rawset(meta, "__gc", nil)
  setmetatable(t, meta)
  rawset(meta, "__gc", finalizer)
  return t
end
function globals.collectgarbage(option)
  return collectgarbage(option == "count" and option or "collect")
end
function globals.loadstring(text, name) return load(text, name or text, "t", env) end
function globals.tonumber(value, base)
  if base == nil or base == 10 then return (tonumber(value)) end
  value = tostring(value)
  value = tonumber(base == 16 and value:gsub("^0[xX]", "") or value, base)
  return value and value + 0
end
local function unwrap(ok, ...)
  local problem = not ok and type((...)) == "table" and (...).err
  if type(problem) == "string" then return ok, problem end
  return ok, ...
end
function globals.pcall(...) return unwrap(pcall(...)) end

-- A command that waits inside a coroutine of the script suspends the coroutines around it too.
local resume, create, relay = coroutine.resume, coroutine.create, host.relay
local function follow(thread, ...)
  if relay() then return follow(thread, resume(thread)) end
  return ...
end
local function check(ok, ...)
  if ok then return ... end
  error((...), 0)
end
function coroutine.resume(thread, ...) return follow(thread, resume(thread, ...)) end
function coroutine.wrap(body)
  local thread = create(body)
  return function(...) return check(follow(thread, resume(thread, ...))) end
end

-- The originals return integers, which overflow and print differently.
local log = math.log
function math.floor(x) return x // 1 end
function math.ceil(x) return -(-x // 1) end
function math.pow(x, y) return x ^ y end
function math.ldexp(x, exponent) return x * 2 ^ exponent end
function math.log10(x) return (log(x, 10)) end
math.atan2, math.mod = math.atan, math.fmod
math.random, math.randomseed = host.random, host.randomseed

function table.getn(t) return #t end
function table.maxn(t)
  local last = 0
  for key in next, t do if type(key) == "number" and key > last then last = key end end
  return last
end
local function each(iterate)
  return function(t, visit)
    for key, value in iterate(t) do
      local result = visit(key, value)
      if result ~= nil then return result end
    end
  end
end
table.foreach, table.foreachi = each(pairs), each(ipairs)
string.gfind = string.gmatch

-- Scripts test for these to detect the version of Lua.
table.unpack, table.pack, table.move, coroutine.close, coroutine.isyieldable = nil
string.dump, string.pack, string.packsize, string.unpack = nil
math.type, math.tointeger, math.ult, math.maxinteger, math.mininteger = nil

cjson.null = host.null()
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA = 0, 1, 2, 2
redis.REPL_ALL, redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = 3, host.version()
for name, library in next, {
  coroutine = coroutine, math = math, string = string, table = table,
  redis = redis, cjson = cjson, cmsgpack = cmsgpack, struct = struct, bit = bit,
} do globals[name] = readOnly(library) end
getmetatable("").__metatable = readOnly({ __index = globals.string })
return globals, env
`;
