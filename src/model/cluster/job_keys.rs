//! A job's keys in the ordered sets of the [`Index`]. A change of the job touches only the sets in
//! which its key differs.

use std::cmp::Reverse;

use flurm_base::{AttemptId, JobId, Time};

use crate::cluster::index::{Index, end_due, put};
use crate::job::dependency::singleton::NameKey;
use crate::{Allocation, BurstStage, Job, Launch, Limit, NodeAllocationState};

macro_rules! job_keys {
    (|$job:ident, $id:ident, $over_time:ident| $($set:ident: $key:ty = $value:expr,)*) => {
        /// The key of one job in each set; `None` if it is not a member.
        #[derive(Clone, Copy, Default)]
        pub(crate) struct JobKeys {
            $($set: Option<$key>,)*
        }

        impl JobKeys {
            pub(crate) fn of($job: &Job, $over_time: Limit) -> Self {
                let $id = $job.id;
                Self { $($set: $value,)* }
            }
        }

        impl Index {
            pub(crate) fn replace_keys(&mut self, old: JobKeys, new: JobKeys) {
                $(if old.$set != new.$set {
                    old.$set.into_iter().for_each(|key| put(&mut self.$set, key, false));
                    new.$set.into_iter().for_each(|key| put(&mut self.$set, key, true));
                })*
            }
        }

        /// The keys of many jobs.
        #[derive(Default)]
        pub(crate) struct KeyLists {
            $($set: Vec<$key>,)*
        }

        impl KeyLists {
            pub(crate) fn push(&mut self, keys: JobKeys) {
                $(self.$set.extend(keys.$set);)*
            }

            /// Inserts them in order, so that each follows a path that is in the cache.
            pub(crate) fn insert_into(mut self, index: &mut Index) {
                $(
                    self.$set.sort_unstable();
                    index.$set = self.$set.into_iter().collect();
                )*
            }
        }
    };
}

job_keys! {
    |job, id, over_time|
    attempts: (AttemptId, JobId) = Some((job.attempt, id)),
    owners: (u32, JobId) = Some((job.spec.uid, id)),
    names: NameKey = job.name_key(),
    pending: (Reverse<u32>, Time, JobId) =
        job.is_startable().then_some((Reverse(job.priority), job.submit, id)),
    begins: (Time, JobId) = job.spec.begin.filter(|_| job.is_startable()).map(|at| (at, id)),
    keeping: JobId = job.has_kept_nodes().then_some(id),
    deadlines: (Time, JobId) = end_due(job, over_time).map(|due| (due, id)),
    warnings: (Time, JobId) = job.warning_due().map(|due| (due, id)),
    bursting: JobId = job.burst.as_ref().filter(|it| it.stage != BurstStage::Over).map(|_| id),
    programs: JobId = job.programs.any().then_some(id),
    unready: JobId = (!job.unready.is_empty()).then_some(id),
    mailing: JobId = (!job.pending_mail.is_empty()).then_some(id),
    marks: (Time, JobId) = job.mark_next().map(|(due, _)| (due, id)),
    launching: JobId = matches!(job.launch, Launch::Needed { .. }).then_some(id),
    signalling: JobId = (!job.signals.is_empty()).then_some(id),
    suspending: JobId = job.suspension.as_ref().filter(|it| !it.untold.is_empty()).map(|_| id),
    finished: (Time, JobId) = job.end.filter(|_| job.is_finished()).map(|end| (end, id)),
    holding: JobId = job.allocation.as_deref().is_some_and(Allocation::is_open).then_some(id),
    ending: JobId = is_ending(job).then_some(id),
}

fn is_ending(job: &Job) -> bool {
    let mut shares = job.allocation.iter().flat_map(|allocation| allocation.all());
    shares.any(|share| matches!(share.state, NodeAllocationState::Ending { .. }))
}
