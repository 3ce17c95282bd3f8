//! Tests of history on a store in memory.
