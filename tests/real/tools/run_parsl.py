"""parsl: what its provider makes of a job that ends, and of one that it cancels."""

import os
import time

from parsl.launchers import SrunLauncher
from parsl.providers import SlurmProvider

provider = SlurmProvider(
    partition="main", cores_per_node=1, init_blocks=0, walltime="00:05:00", exclusive=False,
    launcher=SrunLauncher(),
)
provider.script_dir = os.getcwd()


def reached(job, name):
    for _ in range(1800):
        state = provider.status([job])[0].state.name
        if state == name:
            return state
        time.sleep(0.1)
    return state


print(reached(provider.submit("true", 1), "COMPLETED"))
job = provider.submit("sleep 300", 1)
print(reached(job, "RUNNING"), provider.cancel([job])[0], reached(job, "CANCELLED"))
