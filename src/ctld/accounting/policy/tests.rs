//! Tests of the conversion from the storage.
