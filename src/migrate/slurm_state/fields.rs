//! Field-by-field decoding and encoding, for layouts that `flurm_wire` does not declare.

use flurm_wire::{DecodeError, NO_VAL, Reader, Wire};

/// Decodes the named fields of a record, in order and by their types. `field @ V23_02` is present
/// from that release on.
macro_rules! read_fields {
    ($reader:expr => $record:ident: $($field:ident $(@ $since:ident)?),+ $(,)?) => {
        $(
            $(if $reader.release() >= flurm_wire::Release::$since)? {
                $record.$field = flurm_wire::Wire::decode($reader).map_err(|error| {
                    error.within(concat!(stringify!($record), ".", stringify!($field)))
                })?;
            }
        )+
    };
}
pub(super) use read_fields;

/// Encodes the fields that [`read_fields`] decodes.
macro_rules! write_fields {
    ($writer:expr => $record:ident: $($field:ident $(@ $since:ident)?),+ $(,)?) => {
        $(
            $(if $writer.release() >= flurm_wire::Release::$since)? {
                flurm_wire::Wire::encode(&$record.$field, $writer);
            }
        )+
    };
}
pub(super) use write_fields;

/// Decodes a record that is replaced by `NO_VAL` when absent.
pub(super) fn unless_no_val<T: Wire>(r: &mut Reader<'_>) -> Result<Option<T>, DecodeError> {
    if r.peek_u32() == Some(NO_VAL) { r.u32().map(|_| None) } else { T::decode(r).map(Some) }
}

/// Reads a 16-bit presence flag, whose only valid values are 0 and `marker`.
pub(super) fn is_marked(r: &mut Reader<'_>, marker: u16) -> Result<bool, DecodeError> {
    match r.u16()? {
        0 => Ok(false),
        flag if flag == marker => Ok(true),
        _ => Err(r.invalid("invalid presence flag")),
    }
}
