//! Tables and transactions, independent of a database engine.
//!
//! A core declares its [`Table`]s and works on a [`Tx`]. `flurm-sql` derives SQL from the
//! declarations, so values are always bound parameters; [`Memory`] serves tests and simulation.

mod memory;
mod schema;
mod tx;
mod value;

pub use memory::Memory;
pub use schema::{Column, Index, Kind, Migration, Schema, Table};
pub use tx::{Scan, StoreError, Tx};
pub use value::{Row, Value};
