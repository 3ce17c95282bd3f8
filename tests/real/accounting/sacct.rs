//! sacct
