//! Tests of derivation, retention and cursors.
