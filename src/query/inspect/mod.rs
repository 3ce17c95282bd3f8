//! Read-only queries for `flurm console` and the dashboard.
//!
//! [`answer`] serves a state that does not change. On a controller, [`Session::answer`] reads the
//! state in short slices, between which commands are applied. Both show a caller what the RPCs
//! show: every count and total is taken after the access check.

mod dispatch;
mod filter;
mod history;
mod job_detail;
mod jobs;
mod names;
mod nodes;
mod overview;
mod page;
mod query;
mod reply;
mod rows;
mod scan;
mod session;
mod syntax;
mod table;
#[cfg(test)]
mod tests;
mod unit;
mod usage;

pub use dispatch::{job_fields, node_fields};
pub(crate) use job_detail::Named;
pub use jobs::job_states;
pub use names::job_state_name;
pub(crate) use names::node_state;
pub use nodes::{node_gpus, node_states};
pub use query::{
    CountQuery, ErrorKind, ListQuery, PAGE_DEFAULT, PAGE_MAX, Query, QueryError, Selection,
};
pub use reply::{
    AccountLoad, Attribute, ControllerRow, Controllers, Counts, Group, History, HistoryEntry,
    JobDetail, NodeDetail, NodeMap, NodeTotals, Page, Plan, Reply, Share, Summary, Timeline, Usage,
};
pub use rows::{JobRow, NodeRow, PartitionRow, ReservationRow, StepRow};
pub use session::{
    Caller, Context, Resource, Session, SharedState, answer, answer_with_events, estimate,
};
pub(crate) use table::shortened;
