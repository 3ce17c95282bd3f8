//! Parts of a request that have no field of their own, since cluster version 20.
//!
//! Callers build [`Requests`] with struct literals, so it cannot gain fields. An annotation is an
//! entry of [`Requests::spank_environment`] that starts with `=`, which no variable does.

use flurm_base::hostlist::Hostlist;

use crate::{JobSpec, NodeName, Requests};

/// The kind of an annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Annotation {
    /// The program that srun or salloc runs.
    Command,
    /// The hostlist of `--distribution=arbitrary`, which names a node once for each of its tasks.
    TaskHosts,
    /// The number of nodes that the job would get on an idle cluster.
    NodeEstimate,
}

impl Annotation {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Command => "=command=",
            Self::TaskHosts => "=task_hosts=",
            Self::NodeEstimate => "=node_estimate=",
        }
    }
}

fn is_variable(entry: &str) -> bool {
    !entry.starts_with('=')
}

impl Requests {
    /// The value of an annotation.
    pub fn annotation(&self, kind: Annotation) -> Option<&str> {
        self.spank_environment.iter().find_map(|entry| entry.strip_prefix(kind.prefix()))
    }

    /// Sets or removes an annotation.
    pub fn annotate(&mut self, kind: Annotation, value: Option<&str>) {
        self.spank_environment.retain(|entry| !entry.starts_with(kind.prefix()));
        self.spank_environment.extend(value.map(|value| [kind.prefix(), value].concat()));
    }

    /// Removes all annotations.
    pub fn clear_annotations(&mut self) {
        self.spank_environment.retain(|entry| is_variable(entry));
    }
}

impl JobSpec {
    /// The `NAME=value` entries that the client's SPANK plugins have added.
    pub fn spank_variables(&self) -> impl Iterator<Item = &String> {
        let of_batch = self.batch.iter().flat_map(|batch| &batch.spank_environment);
        of_batch.chain(self.requests.spank_environment.iter().filter(|entry| is_variable(entry)))
    }

    /// The node of each rank of a job with `--distribution=arbitrary`.
    pub fn task_hosts(&self) -> Option<Vec<NodeName>> {
        let hosts = Hostlist::parse(self.requests.annotation(Annotation::TaskHosts)?).ok()?;
        Some(hosts.iter().map(NodeName::from).collect())
    }
}
