-- Loads the site factor script and calls it for each job. See site_factor.rs.
local rawget, rawset, globals = rawget, rawset, _G

local script = ask("script")
slurm.CLUSTER_NAME, slurm.SITE_FACTOR_PARAMETERS, slurm.now = script.cluster, script.parameters, script.now
io.stdout:setvbuf("line")

local chunk, problem = loadstring(script.text, "@site_factor.lua")
if not chunk then error(problem, 0) end
chunk()
local callee = rawget(globals, "slurm_site_factor")
if type(callee) ~= "function" then error("there is no function slurm_site_factor", 0) end

for call in function() return (ask("next")) end do
    rawset(slurm, "now", call.now)
    local ok, result = pcall(callee, call.job)
    -- The script may still hold the memory, which would fail the calls for other jobs.
    if not ok and result == "not enough memory" then error(result, 0) end
    if ok then ask("returned", result) else ask("failed", tostring(result)) end
end
