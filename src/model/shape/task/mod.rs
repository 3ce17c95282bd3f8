//! From a step's share to each task's CPUs, devices and variables.
