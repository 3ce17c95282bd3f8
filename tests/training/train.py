"""Fits a linear model with PyTorch's DistributedDataParallel over gloo, and prints the result.

It takes its rank from torchrun, or else from srun.
"""

import os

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
    for _ in range(STEPS):
        optimizer.zero_grad()
        torch.nn.functional.mse_loss(model(sample), target).backward()
        optimizer.step()
    weights = ",".join(f"{weight:.2f}" for weight in model.module.weight[0].tolist())
    print(f"rank {rank} on {os.environ['SLURMD_NODENAME']}: {weights}\n", end="", flush=True)
    distributed.destroy_process_group()


main()
