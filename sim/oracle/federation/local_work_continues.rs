//! Checks that a cluster does not wait for its siblings to start its own jobs.

use std::collections::{BTreeMap, BTreeSet};

use crate::oracle::Oracle;
use crate::system::cluster_name;
use crate::workload::LOCAL_WORK;
use crate::world::history::{Answer, Effect, History, JobProcess};
use crate::world::{Nanos, SECOND};

/// Time to notice that an origin is unreachable, and to free the nodes kept for its jobs.
const IDLE_MAX: Nanos = 20 * SECOND;

/// A cluster is not idle for [`IDLE_MAX`] while a job waits that was submitted there and can run
/// there. Faults may only separate whole clusters or stop flurmdbd. A job that siblings may run too
/// is exempt, since one may have its grant. Source: docs/decisions/federation.md.
pub(in crate::oracle) struct LocalWorkContinues;

impl Oracle for LocalWorkContinues {
    const NAME: &'static str = "local_work_continues";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut sites: BTreeMap<&str, usize> = BTreeMap::new();
        // By key: the site, and when the job was accepted.
        let mut waiting: BTreeMap<&str, (usize, Nanos)> = BTreeMap::new();
        let mut last_ends: BTreeMap<usize, Nanos> = BTreeMap::new();
        let mut live: Vec<&JobProcess> = Vec::new();
        for (at, effect) in history.effects() {
            let busy: BTreeSet<usize> = live.iter().map(|it| history.site_of(it.machine)).collect();
            for (key, (site, accepted)) in &waiting {
                let since = last_ends.get(site).map_or(*accepted, |end| *end.max(accepted));
                if !busy.contains(site) && since + IDLE_MAX < *at {
                    let cluster = cluster_name(*site);
                    return Err((*at, format!("{cluster} is idle while its job {key} waits")));
                }
            }
            match effect {
                Effect::Observed { who, what, value } if what == LOCAL_WORK => {
                    sites.insert(who, *value as usize);
                }
                Effect::Submitted { key, answer: Answer::Accepted(_) } => {
                    waiting.extend(sites.get(key.as_str()).map(|site| (&**key, (*site, *at))));
                }
                Effect::Started(process) => {
                    // A job can start before its submission is answered.
                    let key = process.key.as_deref().unwrap_or_default();
                    sites.remove(key);
                    waiting.remove(key);
                    live.push(process);
                }
                Effect::Gone(process, _) => {
                    last_ends.insert(history.site_of(process.machine), *at);
                    live.retain(|other| *other != process);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    /// The verdict if job 7 of site 0 waits for 30 s, while another job runs on `node`.
    fn beside_a_job_on(node: u32) -> String {
        let history = HistoryBuilder::federated().observed("k7", LOCAL_WORK, 0);
        let history = history.submitted("k7", Answer::Accepted(7)).starts(&on(node, 8, "a"));
        let history = history.later(30).ends(&on(node, 8, "a"), 0).starts(&on(1, 7, "a"));
        history.later(30).then(Effect::Healed).verdict::<LocalWorkContinues>()
    }

    #[test]
    fn a_job_may_wait_only_while_its_own_cluster_is_busy() {
        assert_eq!(beside_a_job_on(1), "fine");
        assert_eq!(beside_a_job_on(2), "sim is idle while its job k7 waits");
    }
}
