//! Encoding and decoding of Slurm's protocol, releases 22.05 to 26.05.
//!
//! Each record is declared once with `#[derive(Wire)]`, which yields its layout in every release.
//! Bare numbers in a record's docs, such as 4003, are the message types that carry it (see
//! [`names`]). This crate does no I/O, interprets no messages and verifies no credentials.

extern crate self as flurm_wire;

pub mod dbd;
mod encoding;
mod errno;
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
mod release;
pub mod sack;

pub use dbd::DbdMessage;
pub use encoding::bits::Bits;
pub use encoding::bytes::{
    BITMAP_BITS_MAX, BLOCK_BYTES_MAX, DEPTH_MAX, DecodeError, ELEMENTS_MAX, Fault, Limits,
    Malformed, Reader, Writer,
};
pub use encoding::codec;
pub use encoding::few::{Few, Few16, Few32, Few64};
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
pub use errno::Errno;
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
pub use release::{Release, Unsupported};
