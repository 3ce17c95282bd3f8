//! From the options of a job to its resolved request.
