"""Runs drawn workloads, exports them as the guide says, and replays them with `flurm whatif`."""
