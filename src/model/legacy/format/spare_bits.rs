//! The booleans that formats up to 27 store in bits that Slurm's flags do not use.

use flurm_base::codec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{FORMAT_PLAIN, annotations};
use crate::{Multifactor, ProgramRules, Requests, Reservation, StepSpec, Trigger};

/// A row has a type, its flags, the bit of each boolean, and any further conversion.
macro_rules! spare_bits {
    ($($type:ident.$flags:ident { $($field:ident = $bit:literal),* } $(then $write:path, $read:path)?;)*) => {$(
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if !codec::writes_before(FORMAT_PLAIN) {
                    return Self::serialize(self, serializer);
                }
                let mut stored = Clone::clone(self);
                // A client may have set the bit among Slurm's.
                $(stored.$flags = stored.$flags & !(1 << $bit) | if self.$field { 1 << $bit } else { 0 };)*
                $($write(&mut stored);)?
                Self::serialize(&stored, serializer)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut value = Self::deserialize(deserializer)?;
                if codec::reads_before(FORMAT_PLAIN) {
                    $(value.$field = value.$flags & 1 << $bit != 0;
                    value.$flags &= !(1 << $bit);)*
                    $($read(&mut value);)?
                }
                Ok(value)
            }
        }
    )*};
}

spare_bits! {
    Requests.bitflags {
        is_qos_granted = 63, are_nodes_candidates = 62, has_remote_client = 61, are_cpus_raised = 56
    } then annotations::write, annotations::read;
    StepSpec.flags {
        has_implied_cpus = 31
    };
    Reservation.flags {
        is_revised = 62, resizes = 61, has_fixed_end = 60
    };
    Trigger.events {
        is_by_sluid = 31
    };
    ProgramRules.node_flags {
        retries_elsewhere = 15, ignores_prefer_validation = 14, has_fuzzy_licenses = 13
    };
    Multifactor.flags {
        resets_now = 15
    };
}

#[test]
fn a_spare_bit_is_its_boolean_and_nothing_else() {
    let convert = |requests| codec::in_version(27, || codec::encode::<Requests>(&requests));
    let read = |bytes: Vec<u8>| codec::decode_version::<Requests>(27, &bytes).unwrap();
    let granted = Requests { is_qos_granted: true, bitflags: 5, ..Requests::default() };
    let bytes = convert(granted.clone());
    assert!(bytes.windows(8).any(|bits| bits == (1 << 63 | 5_u64).to_le_bytes()));
    assert_eq!(read(bytes), granted);
    assert_eq!(
        read(convert(Requests { bitflags: 1 << 63, ..Requests::default() })),
        Requests::default()
    );
}
