//! The distribution of ranks over nodes.
