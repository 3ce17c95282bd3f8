//! Converts the tables of the accounting storage to replicated associations.
