//! Encoding and decoding of Slurm's protocol, releases 22.05 to 26.05.
//!
//! Each record is declared once with `#[derive(Wire)]`, which yields its layout in every release.
//! Bare numbers in a record's docs, such as 4003, are the message types that carry it (see
//! [`names`]). This crate does no I/O, interprets no messages and verifies no credentials.
//!
//! Slurm's encoding has no tags or lengths of records, so both sides must agree on every field of a
//! release. One struct holds the fields of all releases. Those that a peer's release lacks are not
//! written, and are read as their default, so handlers need not know the release.
//! [`flurm_wire_derive`] lists the attributes.
//!
//! ```
//! use flurm_wire::{NO_VAL, Reader, Release, Wire, Writer};
//!
//! #[derive(Clone, Debug, PartialEq, Wire)]
//! struct Query {
//!     flags: u16,
//!     #[wire(since = V24_11, default = NO_VAL)]
//!     job_id: u32,
//! }
//!
//! let encode = |release| {
//!     let mut writer = Writer::new(release);
//!     Query { flags: 1, job_id: 7 }.encode(&mut writer);
//!     writer.into_bytes()
//! };
//! assert_eq!(encode(Release::V26_05), [0, 1, 0, 0, 0, 7]);
//! assert_eq!(encode(Release::V22_05), [0, 1]);
//!
//! let old = Query::decode(&mut Reader::new(Release::V22_05, &[0, 1])).unwrap();
//! assert_eq!(old, Query { flags: 1, job_id: NO_VAL });
//! ```

extern crate self as flurm_wire;

pub mod dbd;
mod encoding;
mod framing;
mod ids;
mod inspect;
pub mod io_channel;
pub mod launch_fields;
pub mod messages;
pub mod names;
pub mod pmi;
pub mod pmi_launcher;
pub mod records;
mod registry;
pub mod sack;

pub use dbd::DbdMessage;
pub use encoding::bits::Bits;
pub use encoding::bytes::{
    BITMAP_BITS_MAX, BLOCK_BYTES_MAX, DEPTH_MAX, DecodeError, ELEMENTS_MAX, Fault, Limits,
    Malformed, Reader, Writer,
};
pub use encoding::codec;
pub use encoding::few::{Few16, Few32, Few64, InlineList};
pub use encoding::kinds::{
    INFINITE, INFINITE8, INFINITE16, INFINITE64, List, LongDouble, Mem, NO_VAL, NO_VAL8, NO_VAL16,
    NO_VAL64, UnixTime,
};
pub use encoding::packed::Packed;
pub use encoding::shared::Text;
pub use encoding::text;
pub use encoding::traits::{
    Brief, Codec, Counted, FieldInfo, Fixed, Record, Wire, count_of, predicate, schema_like,
    skip_like,
};
pub use flurm_base::slurm::Errno;
pub use flurm_base::slurm::{Release, Unsupported};
pub use flurm_wire_derive::Wire;
pub use framing::auth;
pub use framing::auth::AuthBlock;
pub use framing::frame;
pub use framing::frame::{Frame, FrameError};
pub use framing::hash;
pub use framing::header;
pub use framing::header::{Forward, Header, Returned};
pub use framing::persist;
pub use framing::stream;
pub use framing::token;
pub use ids::{BATCH_STEP, EXTERN_STEP, INTERACTIVE_STEP, JobRef, PENDING_STEP, StepId, WireAddr};
pub use inspect::difference;
pub use inspect::dissect;
pub use inspect::sample::Gen;
pub use inspect::schema::Schema;
pub use inspect::trace::{Content, Part};
pub use inspect::value::Value;
pub use inspect::view::{Json, Visitor};
pub use registry::{Message, Registered, Registry};
