//! Generic bodies shared by most accounting messages, and optional records.

use std::fmt::Debug;

use crate::{DecodeError, Gen, List, Reader, Release, Schema, UnixTime, Visitor, Wire, Writer};

/// A list of records with a return code. Used for add requests and for query results.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct Listing<T> {
    /// The records.
    pub records: List<T>,
    /// An error number; 0 in requests.
    pub return_code: u32,
}

/// A filter and the values to set. Unchanged fields hold `NO_VAL` or `None`.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct Modify<C, R> {
    /// Selects the records.
    pub cond: C,
    /// Their new values.
    pub rec: R,
}

/// Usage of an entity over a period.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct Usage<R> {
    /// The entity; in the reply it includes the usage.
    pub rec: R,
    /// Start of the period.
    pub start: UnixTime,
    /// End of the period.
    pub end: UnixTime,
}

/// A record that starts with a presence byte from release `SINCE` on. Earlier releases encode an
/// absent record as a default one.
pub trait Flagged: Wire + Default + Debug {
    /// The first release with the byte.
    const SINCE: Release;
}

impl<T: Flagged> Wire for Option<T> {
    const KIND: &'static str = T::KIND;

    fn encode(&self, w: &mut Writer) {
        match self {
            Some(record) => record.encode(w),
            None if w.release() >= T::SINCE => w.u8(0),
            None => T::default().encode(w),
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if r.release() >= T::SINCE && r.peek_u8() == Some(0) {
            return r.u8().map(|_| None);
        }
        T::decode(r).map(Some)
    }

    fn view(&self, v: &mut dyn Visitor) {
        match self {
            Some(record) => record.view(v),
            None => v.null(),
        }
    }

    fn sample(g: &mut Gen) -> Self {
        if g.release() >= T::SINCE { g.maybe(T::sample) } else { Some(T::sample(g)) }
    }

    fn schema(release: Release, s: &mut Schema) {
        T::schema(release, s);
    }
}

/// The presence byte of a record that is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Present;

impl Wire for Present {
    const KIND: &'static str = "present";

    fn encode(&self, w: &mut Writer) {
        w.u8(1);
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match r.u8()? {
            0 => Err(r.invalid("a required record is absent")),
            _ => Ok(Self),
        }
    }

    fn view(&self, v: &mut dyn Visitor) {
        v.boolean(true);
    }

    fn sample(_: &mut Gen) -> Self {
        Self
    }
}
