//! The tables of history. Times are Unix seconds; an end time of 0 means "not yet".

mod cluster;
mod job;
mod range;
pub(super) mod record;
mod usage;

use flurm_store::Table;

pub(super) use cluster::{Counter, Event, Reservation, Transaction};
pub(super) use job::{Job, Step, Suspension, Text, TextKind, TextUse, suspended_within};
pub(super) use range::{PAGE_ROWS, Range, UNFINISHED, each, first_rows, length_class, select};
pub(super) use record::Record;
pub(super) use usage::{
    AssociationUsage, ClusterUsage, Progress, ReservationUsage, USAGE_TABLES, WcKeyUsage,
};

pub(crate) const TABLES: &[&Table] = &[
    Job::TABLE,
    Step::TABLE,
    Suspension::TABLE,
    Text::TABLE,
    TextUse::TABLE,
    Event::TABLE,
    Reservation::TABLE,
    Transaction::TABLE,
    Counter::TABLE,
    AssociationUsage::TABLE,
    WcKeyUsage::TABLE,
    ClusterUsage::TABLE,
    ReservationUsage::TABLE,
    Progress::TABLE,
];
