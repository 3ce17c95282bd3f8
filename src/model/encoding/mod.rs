//! Values that are stored inside fields which are meant for something else.
//!
//! Released structs cannot gain fields, and before cluster version 27 new data had no other place.
//! The bytes must stay, so this module hides them: rules read and write typed values. The tables
//! are closed; see docs/development/versions.md for the place of new data.
//!
//! | Table | Stored in |
//! |---|---|
//! | [`Annotation`] | Entries of [`Requests::spank_environment`](crate::Requests) |
//! | [`Extension`] | Entries of [`Settings::node_set_lists`](crate::Settings) |
//! | [`sentinels`] | Values that a field cannot otherwise have |
//! | [`flurm_base::slurm::spare_bits`] | Bits that Slurm's flags do not use |

/// Declares an enum of kinds, and a module with a [`Key`] for each. A row has the stored name, the
/// type of the value, and a text that releases have stored.
macro_rules! table {
    (
        $(#[$meta:meta])* $kind:ident in $keys:ident;
        $($(#[$doc:meta])* $row:ident = $name:literal: $value:ty, $sample:literal;)*
    ) => {
        $(#[$meta])*
        #[non_exhaustive]
        pub enum $kind {
            $($(#[$doc])* $row,)*
        }

        #[doc = concat!("The typed key of each [`", stringify!($kind), "`].")]
        pub mod $keys {
            $($(#[$doc])* #[non_exhaustive] pub struct $row;)*
        }

        $(impl Key<$kind> for $keys::$row {
            const KIND: $kind = $kind::$row;
            type Value<'a> = $value;
        })*

        impl $kind {
            const fn prefix(self) -> &'static str {
                match self {
                    $(Self::$row => concat!("=", $name, "="),)*
                }
            }
        }

        #[test]
        fn every_row_survives_a_round_trip() {
            $(round_trip::<$keys::$row>($sample);)*
        }
    };
}

mod annotations;
mod extensions;
pub(crate) mod sentinels;
pub mod values;

pub use annotations::{Annotation, annotation};
pub use extensions::{Extension, extension};

/// A row of the table `Kind`.
pub trait Key<Kind> {
    /// Its kind.
    const KIND: Kind;
    /// The type of its value, which may borrow from the stored text.
    type Value<'a>: values::Stored<'a>;
}
