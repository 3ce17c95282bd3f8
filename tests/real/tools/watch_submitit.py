"""submitit: the final states of three jobs, which it reads from sacct."""

import sys
import time

import submitit

executor = submitit.SlurmExecutor(folder="submitit")
executor.update_parameters(time=5, mem="100MB")
jobs = [executor.submit(abs, -1), executor.submit(sys.exit, 3), executor.submit(time.sleep, 300)]
jobs[2].cancel()
for _ in range(600):
    states = [job.watcher.get_state(job.job_id, "force").split()[0] for job in jobs]
    if not {"UNKNOWN", "PENDING", "RUNNING"} & set(states):
        break
    time.sleep(0.3)
print(*states)
