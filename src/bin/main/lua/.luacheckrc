-- The files are concatenated into one chunk, which runs in Lua 5.1 to 5.4.
std = "max"
max_line_length = 120
globals = { "slurm" }
-- Locals of slurm.lua, and the site's functions.
files["job_submit.lua"].read_globals = { "ask", "format", "formatted", "slurm_job_modify", "slurm_job_submit" }
files["site_factor.lua"].read_globals = { "ask" }
files["call.lua"].read_globals = { "ask" }
-- It adds what one version lacks to the standard library.
files["versions.lua"].ignore = { "121", "122" }
-- The later files use it.
files["slurm.lua"].ignore = { "211/type" }
