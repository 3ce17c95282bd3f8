//! Federation: which cluster answers a request, and the conversions between Slurm's records and
//! the replicated state.

mod membership;
pub(crate) mod routing;
mod submission;
pub(crate) mod view;

pub use membership::{drained_update, membership_of, membership_query};
pub(crate) use routing::with_clusters;
pub use routing::{is_in_transit, reroute};
pub use submission::submission;
