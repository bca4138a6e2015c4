-- What scripts see of Lua. This code keeps the original globals; scripts get read-only views of a choice of them.
local is_over, place, report_no_memory, READ_ONLY_FIELD = ...
local type, error, pcall, xpcall = type, error, pcall, xpcall

local globals = { os = { clock = os.clock }, KEYS = false, ARGV = false }
for name in string.gmatch([[_VERSION assert bit cjson cmsgpack error gcinfo getmetatable ipairs math next pairs rawequal
  redis select setmetatable string struct table tonumber tostring type unpack]], "%S+") do
  globals[name] = _G[name]
end

-- Whatever catches errors lets those pass that end the script.
local function checked(ok, ...)
  if not ok and is_over((...)) then error((...), 0) end
  return ok, ...
end

local function text_of(err)
  local text = type(err) == "table" and rawget(err, "err")
  return type(text) == "string" and text
end

local function plain(ok, ...)
  if ok then return ok, ... end
  return checked(ok, text_of((...)) or (...))
end

function globals.pcall(...) return plain(pcall(...)) end

function globals.xpcall(work, handler)
  -- The handler of an error that the hook has raised runs without the hook: nothing could stop it.
  return checked(xpcall(work, function(err)
    if is_over(err) then return err end
    return handler(err)
  end))
end

-- Each coroutine counts its own instructions, so that many short ones never reach the hook.
local function resume(...)
  checked(false)
  return checked(coroutine.resume(...))
end

local function unwrapped(ok, ...)
  if not ok then error((...), 3) end
  return ...
end

local function same(...) return ... end

globals.coroutine = {
  create = coroutine.create, resume = resume, running = coroutine.running, status = coroutine.status, yield = coroutine.yield,
  wrap = function(work)
    local thread = coroutine.create(work)
    return function(...) return same(unwrapped(resume(thread, ...))) end
  end,
}

-- A script cannot fake this message, because every syntax error begins with a position.
local function loaded(chunk, ...)
  if (...) == "not enough memory" then report_no_memory() end
  return checked(chunk, ...)
end

-- Text only: bytecode can do anything. It is read in pieces, between which the hook runs, since compiling may take long.
local function compile(text, name)
  if type(text) == "number" then text = tostring(text) end
  if type(text) ~= "string" then error("bad argument #1 to 'loadstring' (string expected, got " .. type(text) .. ")", 2) end
  if text:byte() == 27 then return nil, "attempt to load a binary chunk" end
  local read = 0
  return loaded(load(function()
    read = read + 256
    return text:sub(read - 255, read)
  end, name or text))
end
globals.loadstring = compile

function globals.load(reader, name)
  local pieces = {}
  repeat
    local ok, piece = checked(pcall(reader))
    if not ok then return nil, piece end
    pieces[#pieces + 1] = piece
  until not piece or piece == ""
  return compile(table.concat(pieces), name or "=(load)")
end

-- How the collector works is not for one script to change for the next.
function globals.collectgarbage(what, size)
  -- Lua ignores everything after a zero byte in the option.
  if type(what) == "string" then what = what:match("^%Z*") end
  if what == "stop" or what == "setpause" or what == "setstepmul" then return 0 end
  return (collectgarbage(what, size))
end

local READ_ONLY = "Attempt to modify a readonly table"
local function refuse() error(READ_ONLY, 2) end
local behind = {}

local function view(real, metatable)
  local seen = setmetatable({}, {
    __index = real, __newindex = refuse, __metatable = metatable or false, [READ_ONLY_FIELD] = true,
  })
  behind[seen] = real
  return seen
end

function globals.rawget(t, key) return (rawget(behind[t] or t, key)) end

function globals.rawset(t, key, value)
  if behind[t] then error(READ_ONLY, 0) end
  return (rawset(t, key, value))
end

for name, library in pairs(globals) do
  if type(library) == "table" then globals[name] = view(library) end
end
getmetatable("").__metatable = view({ __index = globals.string })
globals._G = view(globals, view({}))
setmetatable(globals, { __index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end })
setfenv(0, globals._G)

local failed_at
local function note(err)
  failed_at = place()
  return err
end

-- Returns the result; or nil, the error, and its place.
local function run(script, keys, args)
  globals.KEYS, globals.ARGV, failed_at = keys, args, nil
  local ok, result = xpcall(script, note)
  globals.KEYS, globals.ARGV = false, false
  if ok or is_over(result) then return result end
  return nil, text_of(result) or "ERR " .. tostring((select(2, checked(pcall(tostring, result))))), failed_at
end

return compile, run, function(number) return string.format("%.17g", number) end
