//! Read-only queries for `flurm console` and the dashboard.

mod query;
mod reply;
mod rows;

pub use query::{
    CountQuery, ErrorKind, ListQuery, PAGE_DEFAULT, PAGE_MAX, Query, QueryError, Selection,
};
pub use reply::{
    AccountLoad, Attribute, ControllerRow, Controllers, Counts, Group, History, HistoryEntry,
    JobDetail, NodeDetail, NodeMap, NodeTotals, Page, Plan, Reply, Share, Summary, Timeline, Usage,
};
pub use rows::{JobRow, NodeRow, PartitionRow, StepRow};
