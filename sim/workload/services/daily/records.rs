//! The filters of sacct(1), and `PrivateData=jobs`, select exactly the matching records.

use flurm_wire::DbdMessage;
use flurm_wire::dbd::{JobCond, JobRecord};

use super::{Day, USERS, has_accounts};
use crate::workload::audit::{NO_DEFAULT_WINDOW, all_jobs, stores};
use crate::world::{self, MachineId};

const QUERIES: usize = 3;

fn unfiltered() -> JobCond {
    JobCond { flags: all_jobs().flags | NO_DEFAULT_WINDOW, ..all_jobs() }
}

fn selects(cond: &JobCond, record: &JobRecord) -> bool {
    let is_in = |list: &Option<Vec<String>>, value: &Option<String>| {
        list.as_ref().is_none_or(|list| value.as_ref().is_some_and(|it| list.contains(it)))
    };
    let is_within =
        |least: u32, most: u32, value| least == 0 || (least..=most.max(least)).contains(&value);
    is_in(&cond.acct_list, &record.account)
        && is_in(&cond.jobname_list, &record.jobname)
        && is_in(&cond.userid_list, &Some(record.uid.to_string()))
        && is_in(&cond.groupid_list, &Some(record.gid.to_string()))
        && is_in(&cond.qos_list, &Some(record.qosid.to_string()))
        && is_within(cond.nodes_min, cond.nodes_max, record.alloc_nodes)
        && is_within(cond.timelimit_min, cond.timelimit_max, record.timelimit)
}

impl Day<'_> {
    async fn sacct(&mut self, store: MachineId, uid: u32, cond: JobCond) -> Option<Vec<JobRecord>> {
        self.log_in(uid);
        let query = [DbdMessage::DbdGetJobsCond(Box::new(cond))];
        match self.client.session.accounting(store, &query).await.pop()? {
            DbdMessage::DbdGotJobs(jobs) => Some(jobs.records.unwrap_or_default()),
            _ => None,
        }
    }

    fn draw_filter(&mut self, like: [&JobRecord; 2]) -> JobCond {
        let mut cond = unfiltered();
        let both = |field: fn(&JobRecord) -> Option<String>| {
            like.into_iter().map(|it| field(it).filter(|it| !it.is_empty())).collect()
        };
        for _ in 0..self.rng().below(3) {
            match self.rng().below(7) {
                0 => cond.acct_list = both(|it| it.account.clone()),
                1 => cond.jobname_list = both(|it| it.jobname.clone()),
                2 => cond.userid_list = both(|it| Some(it.uid.to_string())),
                3 => cond.groupid_list = both(|it| Some(it.gid.to_string())),
                4 => cond.qos_list = both(|it| Some(it.qosid.to_string())),
                5 => (cond.nodes_min, cond.nodes_max) = self.one_of(&[(1, 0), (1, 2), (2, 3)]),
                _ => {
                    (cond.timelimit_min, cond.timelimit_max) =
                        self.one_of(&[(2, 0), (1, 3), (3, 9)])
                }
            }
        }
        cond
    }

    /// Returns `None` if there is no store, or it does not answer.
    pub(super) async fn filter_records(&mut self) -> Option<()> {
        let store = *self.rng().pick(&stores())?;
        let all = self.sacct(store, 0, unfiltered()).await?;
        all.iter().all(|it| it.end.0 != 0).then_some(())?;
        let is_private = self.site.options.has("PrivateData", "jobs");
        for _ in 0..QUERIES {
            let like = [self.rng().pick(&all)?, self.rng().pick(&all)?];
            // slurmdbd finds a user's jobs through associations.
            let uid = if is_private && !has_accounts(&self.site) { 0 } else { self.one_of(&USERS) };
            let cond = self.draw_filter(like);
            let is_visible = |it: &&JobRecord| {
                let account = it.account.as_deref().unwrap_or_default();
                !is_private
                    || world::with(|w| w.history.evidence.accounts.manages(uid, it.uid, account))
            };
            let mut expected: Vec<u32> = all
                .iter()
                .filter(|it| selects(&cond, it))
                .filter(is_visible)
                .map(|it| it.jobid)
                .collect();
            let mut found: Vec<u32> =
                self.sacct(store, uid, cond.clone()).await?.iter().map(|it| it.jobid).collect();
            expected.sort_unstable();
            found.sort_unstable();
            if found != expected && self.sacct(store, 0, unfiltered()).await?.len() == all.len() {
                self.violation = Some(format!(
                    "sacct shows user {uid} the jobs {found:?}, not {expected:?}, for {cond:?}"
                ));
            }
        }
        Some(())
    }
}
