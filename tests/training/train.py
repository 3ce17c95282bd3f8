"""Fits a linear model with PyTorch's DistributedDataParallel over gloo, and prints the result.

It takes its rank from torchrun, or else from srun. With a file as its argument, it takes 20 s,
saves checkpoints there, and resumes from the last one.
"""

import os
import sys
import time

import torch
import torch.distributed as distributed
from torch.nn.parallel import DistributedDataParallel

STEPS = 200


def main():
    os.environ.setdefault("RANK", os.environ["SLURM_PROCID"])
    os.environ.setdefault("WORLD_SIZE", os.environ["SLURM_NTASKS"])
    distributed.init_process_group("gloo")
    rank, size = distributed.get_rank(), distributed.get_world_size()
    model = DistributedDataParallel(torch.nn.Linear(size, 1, bias=False))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.5)
    # Each rank has the only sample of one weight, so no rank could learn the model alone.
    sample, target = torch.eye(size)[rank], torch.tensor([rank + 1.0])
    checkpoint, first = sys.argv[1] if sys.argv[1:] else None, 0
    if checkpoint and os.path.exists(checkpoint):
        first, state = torch.load(checkpoint)
        model.load_state_dict(state)
        print(f"resumed at step {first}\n", end="", flush=True)
    for step in range(first, STEPS):
        if checkpoint:
            time.sleep(0.1)
        if checkpoint and rank == 0 and step % 20 == 19:
            torch.save((step, model.state_dict()), f"{checkpoint}.new")
            os.replace(f"{checkpoint}.new", checkpoint)
        optimizer.zero_grad()
        torch.nn.functional.mse_loss(model(sample), target).backward()
        optimizer.step()
    weights = ",".join(f"{weight:.2f}" for weight in model.module.weight[0].tolist())
    print(f"rank {rank} on {os.environ['SLURMD_NODENAME']}: {weights}\n", end="", flush=True)
    distributed.destroy_process_group()


main()
