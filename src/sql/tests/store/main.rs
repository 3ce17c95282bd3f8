//! One suite for every engine: `Memory`, SQLite and a private PostgreSQL server.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod contract;
mod fixture;
mod random;
mod recovery;
mod tls;

use fixture::{Fixture, Kind};

/// Declares a test per case for one engine.
macro_rules! suite {
    ($name:ident, $kind:expr, $($module:ident :: $case:ident),+ $(,)?) => {
        mod $name {
            use super::*;
            $(#[test] fn $case() { $module::$case(&mut Fixture::new($kind)); })+
        }
    };
}

macro_rules! contract {
    ($name:ident, $kind:expr, $($extra:tt)*) => {
        suite!(
            $name,
            $kind,
            contract::values_round_trip_and_order_bytewise,
            contract::pages_cover_an_index_range_once,
            contract::failed_work_is_rolled_back,
            $($extra)*
        );
    };
}

macro_rules! engine {
    ($name:ident, $kind:expr, $($extra:tt)*) => {
        contract!(
            $name,
            $kind,
            random::random_operations_agree_with_memory,
            contract::scans_seek_their_index,
            contract::a_snapshot_ignores_later_commits,
            contract::two_writers_exclude_each_other,
            recovery::a_panic_rolls_back,
            recovery::migrations_are_atomic_and_a_newer_schema_is_refused,
            $($extra)*
        );
    };
}

contract!(memory, Kind::Memory,);
engine!(
    sqlite,
    Kind::Sqlite,
    recovery::snapshots_yield_to_a_full_wal,
    recovery::the_file_is_private_and_never_recreated,
);
engine!(postgresql, Kind::Postgresql, recovery::connections_survive_a_server_crash);
