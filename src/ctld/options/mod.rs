//! The support status of every sbatch, salloc and srun option.
//!
//! The table drives the refusal of unsupported options and generates `docs/reference/options.md`.
//! Tests check that it covers every client option and every field of a submission.

mod declare;
pub(crate) mod stored;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod values;
#[cfg(test)]
pub(crate) mod variables;

use flurm_model::Refusal;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, NO_VAL16, Text};

/// Support status of an option.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    /// Implemented.
    Honoured,
    /// Handled by the client; the controller never sees it.
    Client,
    /// Stored, displayed and passed on, with no further effect.
    Recorded,
    /// A step option, documented with steps.
    Step,
    /// Unsupported: a submission that uses it is refused.
    Refused(Unsupported),
}

/// Detection and error code of an unsupported option.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unsupported {
    /// The error that Slurm returns when the feature is not configured, if it has one.
    pub(crate) errno: Errno,
    /// Returns whether a submission uses the option.
    pub(crate) is_used: fn(&JobDesc) -> bool,
    /// Example arguments that work with all client releases; empty if there are none.
    #[cfg_attr(not(test), expect(dead_code, reason = "read by the documentation generator"))]
    pub(crate) example: &'static str,
}

/// One option, or a group of related ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    /// Names without dashes.
    pub(crate) names: &'static [&'static str],
    /// Fields of a submission that carry it.
    pub(crate) fields: &'static [&'static str],
    /// Support status.
    pub(crate) effect: Effect,
    /// Note for the documentation.
    #[cfg_attr(not(test), expect(dead_code, reason = "read by the documentation generator"))]
    pub(crate) note: &'static str,
    /// Tests that cover it.
    #[cfg_attr(not(test), expect(dead_code, reason = "read by the documentation generator"))]
    pub(crate) tests: &'static [&'static str],
}

/// Refuses a submission with the first unsupported option that it uses, in table order.
pub(crate) fn refuse_unsupported(desc: &JobDesc) -> Result<(), Refusal> {
    for row in crate::options::table::ROWS {
        let Effect::Refused(rule) = row.effect else { continue };
        if (rule.is_used)(desc) {
            let text = format!("--{}: not supported by this controller", row.names.join(", --"));
            return Err(Refusal::new(rule.errno, text));
        }
    }
    values::refuse_unsupported(desc)
}

/// The names of each group of options, and the fields of a submission that carry it.
pub fn option_fields() -> impl Iterator<Item = (&'static [&'static str], &'static [&'static str])> {
    table::ROWS.iter().map(|row| (row.names, row.fields))
}

/// Whether a string is set and not empty.
pub(crate) fn is_set(value: &Option<Text>) -> bool {
    value.as_ref().is_some_and(|text| !text.is_empty())
}

/// Whether a count is set and not zero.
pub(crate) fn is_nonzero(value: u16) -> bool {
    value != NO_VAL16 && value != 0
}
