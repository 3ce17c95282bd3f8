//! Tests of the outboxes.
