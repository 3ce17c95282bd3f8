//! From a resolved request to nodes, cores and devices.
