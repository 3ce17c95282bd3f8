//! The site's priority script and its results. The script runs on the leader, outside `apply`.

use std::sync::Arc;

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Context, Outcome};
use crate::{
    Actor, Batch, Cluster, Event, Job, JobBase, JobSpec, Limit, Memory, PartitionName, Reply, Size,
    job_spec,
};

/// A change of the site factor. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteFactorAct {
    /// Replaces or removes the script.
    Script(Option<String>),
    /// Sets the factors of those jobs that are still pending.
    Set(Vec<(JobId, i32)>),
}

impl Cluster {
    /// The text of the site factor script in force.
    pub fn site_factor_script(&self) -> Option<&Arc<str>> {
        self.site_factor_script.as_ref()
    }

    /// A small batch job of root with ID 0, on which a script is tried if no job is pending. It is
    /// not part of the state.
    pub fn sample_job(&self, at: Time) -> Job {
        let partition = self.partition_default().or_else(|| self.partitions().next());
        let partition =
            partition.map_or_else(|| PartitionName::from("sample"), |one| one.conf.name.clone());
        let batch = Batch { script: "#!/bin/sh\n".into(), ..Batch::default() };
        let spec = job_spec! {
            name: "sample".into(),
            user_name: Some("root".into()),
            account: self.default_account(0).map(str::to_owned),
            qos: self.qos_all().first().map(|qos| qos.name.clone()),
            batch: Some(Arc::new(batch)),
            size: Size { memory: Some(Memory::PerNode(1)), ..Size::default() },
            time_limit: Some(Limit::Max(1)),
            ..JobSpec::default()
        };
        let by = Actor { uid: 0, privileged: false };
        Self::default().new_job(at, JobId(0), by, spec, vec![partition])
    }

    pub(crate) fn act_on_site_factor(
        &mut self,
        cx: &mut Context<'_>,
        act: &SiteFactorAct,
    ) -> Outcome {
        match act {
            SiteFactorAct::Script(text) => self.site_factor_script = text.as_deref().map(Arc::from),
            SiteFactorAct::Set(factors) => {
                for &(id, factor) in factors {
                    let job = self.jobs.get(&id).filter(|job| job.base == JobBase::Pending);
                    if job.is_some_and(|job| job.spec.requests.site_factor != factor) {
                        self.change_job(cx.at, id, |job, _| {
                            job.spec_mut().requests.site_factor = factor;
                        });
                        cx.events.push(Event::JobChanged(id));
                    }
                }
            }
        }
        Ok(Reply::Done)
    }
}
