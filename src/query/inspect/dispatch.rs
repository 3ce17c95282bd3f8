//! Routes each query to its handler.

use flurm_model::{Job, Node};

use super::query::{ErrorKind, Query, QueryError};
use super::reply::Reply;
use super::session::Session;
use super::table::Table;
use super::{history, job_detail, nodes, overview, page, scan, usage};

impl Session<'_> {
    /// Answers any query but [`Query::Controllers`], which needs a running controller.
    pub fn answer(&self, query: &Query) -> Result<Reply, QueryError> {
        use Query::{CountNodes, Node as OneNode, NodeMap, Nodes};
        if matches!(query, OneNode { .. } | Nodes(_) | CountNodes(_) | NodeMap(_)) {
            self.read(|viewer| viewer.check_nodes())?;
        }
        Ok(match query {
            Query::Summary => Reply::Summary(overview::summary(self)?),
            Query::Job { id } => Reply::Job(Box::new(job_detail::detail(self, id)?)),
            Query::Explain { id } => Reply::Explain(job_detail::explain(self, id)?),
            Query::Jobs(list) => Reply::Jobs(page::list::<Job>(self, list, |_, _| true, "")?),
            Query::CountJobs(count) => Reply::CountJobs(scan::count::<Job>(self, count)?),
            OneNode { name } => Reply::Node(Box::new(nodes::detail(self, name)?)),
            Nodes(list) => Reply::Nodes(page::list::<Node>(self, list, |_, _| true, "")?),
            CountNodes(count) => Reply::CountNodes(scan::count::<Node>(self, count)?),
            NodeMap(selection) => Reply::NodeMap(nodes::map(self, selection)?),
            Query::Partitions { all } => {
                Reply::Partitions { rows: overview::partitions(self, *all)? }
            }
            Query::Plan(list) => Reply::Plan(overview::plan(self, list)?),
            Query::Timeline(list) => Reply::Timeline(overview::timeline(self, list)?),
            Query::Usage => Reply::Usage(usage::usage(self)),
            Query::History { id } => {
                Reply::History(self.read(|viewer| history::of(viewer, self.caller, id))?)
            }
            Query::Controllers => {
                let text = "only a running controller knows the Raft state";
                return Err(QueryError::new(ErrorKind::Unavailable, text));
            }
        })
    }
}

/// The names by which jobs can be filtered, sorted and counted.
pub fn job_fields() -> Vec<&'static str> {
    Job::field_names()
}

/// The names by which nodes can be filtered, sorted and counted.
pub fn node_fields() -> Vec<&'static str> {
    Node::field_names()
}
