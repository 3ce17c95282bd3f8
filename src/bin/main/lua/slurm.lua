-- The `slurm` table that every kind of script has. See slurm.rs.
local native = ...
-- A script may redefine any global.
local error, pcall, select, tonumber, tostring, type = error, pcall, select, tonumber, tostring, type
local format = string.format

-- Runs a native operation. Its error is blamed on the caller's caller, so do not tail-call this.
local function ask(...)
    local ok, value = native(...)
    if not ok then error(value, 3) end
    return value
end

-- Returns a function that formats its arguments like string.format and passes the text to `write`.
local function formatted(write)
    return function(...)
        local ok, text = pcall(format, ...)
        -- A message that was built by concatenation may contain a percent sign.
        if not ok and select("#", ...) == 1 then ok, text = true, tostring((...)) end
        if not ok then error(text, 2) end
        write(text)
    end
end

local slurm = ask("constants")
_G.slurm = slurm

function slurm.error(text) ask("error", tostring(text)) end
function slurm.log(level, text)
    if text == nil then level, text = 0, level end
    ask("log", tonumber(level) or 0, tostring(text))
end
slurm.log_error = formatted(function(text) slurm.error(text) end)
for at, name in ipairs({ "info", "verbose", "debug", "debug2", "debug3", "debug4" }) do
    slurm["log_" .. name] = formatted(function(text) slurm.log(at - 1, text) end)
end

for _, name in ipairs({ "time_str2mins", "get_qos_priority", "from_json", "to_json", "from_yaml", "to_yaml" }) do
    slurm[name] = function(value) return (ask(name, value)) end
end
