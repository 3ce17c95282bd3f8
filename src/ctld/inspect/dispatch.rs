//! Routes each query to its handler.

use flurm_model::{Job, Node};

use super::query::{ErrorKind, Query, QueryError};
use super::reply::Reply;
use super::session::Session;
use super::table::Table;
use super::{history, job_detail, nodes, overview, page, scan, usage};

impl Session<'_> {
    /// Answers any query but [`Query::Controllers`], which needs a running controller.
    pub async fn answer(&self, query: &Query) -> Result<Reply, QueryError> {
        use Query::{CountNodes, Node as OneNode, NodeMap, Nodes};
        if matches!(query, OneNode { .. } | Nodes(_) | CountNodes(_) | NodeMap(_)) {
            self.turn().await.read(|viewer| viewer.check_nodes())?;
        }
        Ok(match query {
            Query::Summary => Reply::Summary(overview::summary(self).await?),
            Query::Job { id } => Reply::Job(Box::new(job_detail::detail(self, id).await?)),
            Query::Explain { id } => Reply::Explain(job_detail::explain(self, id).await?),
            Query::Jobs(list) => Reply::Jobs(page::list::<Job>(self, list, |_, _| true, "").await?),
            Query::CountJobs(count) => Reply::CountJobs(scan::count::<Job>(self, count).await?),
            OneNode { name } => Reply::Node(Box::new(nodes::detail(self, name).await?)),
            Nodes(list) => Reply::Nodes(page::list::<Node>(self, list, |_, _| true, "").await?),
            CountNodes(count) => Reply::CountNodes(scan::count::<Node>(self, count).await?),
            NodeMap(selection) => Reply::NodeMap(nodes::map(self, selection).await?),
            Query::Partitions { all } => {
                Reply::Partitions { rows: overview::partitions(self, *all).await? }
            }
            Query::Plan(list) => Reply::Plan(overview::plan(self, list).await?),
            Query::Timeline(list) => Reply::Timeline(overview::timeline(self, list).await?),
            Query::Usage => Reply::Usage(usage::usage(self).await),
            Query::History { id } => Reply::History(
                self.turn().await.read(|viewer| history::of(viewer, self.caller, id))?,
            ),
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
