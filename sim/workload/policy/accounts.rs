//! An account hierarchy with random limits, as `associations.conf` or as `sacctmgr` requests.
//!
//! `science` is the parent of `physics` and `chemistry`. The default account, `general`, and the
//! default QOS have no limits. No limit is set on both a QOS and an association, so none overrides
//! another.

use std::fmt::Write as _;

use flurm_base::Rng;
use flurm_wire::DbdMessage;
use flurm_wire::dbd::{Account, Association, Fini, Listing, Qos, User};

use super::USERS;
use crate::system::CLUSTER;
use crate::workload::Limit;

/// The limited accounts that have users.
pub(super) const LEAVES: [&str; 2] = ["physics", "chemistry"];
/// The limited QOS.
pub(super) const SHORT: &str = "short";
/// CPUs of the largest job. Every limit on a group of jobs admits it.
pub(super) const JOB_CPUS_MAX: u64 = 3;

/// The values of the limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accounts {
    /// `GrpJobs` of `science`.
    group_jobs: u32,
    /// `GrpTRES=cpu` of `science`.
    group_cpus: u32,
    /// `MaxJobs` of `physics`.
    user_jobs: u32,
    /// `MaxSubmitJobs` of `physics`.
    user_submitted: u32,
    /// `MaxTRESPerJob=cpu` of `chemistry`.
    job_cpus: u32,
    /// `MaxTRESPerUser=cpu` of the QOS.
    user_cpus: u32,
    /// `MaxWall` of the QOS, in minutes.
    wall_min: u32,
}

fn listing<T>(records: Vec<T>) -> Listing<T> {
    Listing { records: records.into(), return_code: 0 }
}

impl Accounts {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let mut draw = |range| rng.range(range) as u32;
        Self {
            group_jobs: draw(2..=4),
            group_cpus: draw(JOB_CPUS_MAX..=7),
            user_jobs: draw(1..=2),
            user_submitted: draw(2..=4),
            job_cpus: draw(2..=JOB_CPUS_MAX),
            user_cpus: draw(JOB_CPUS_MAX..=4),
            wall_min: draw(8..=10),
        }
    }

    /// The limits that apply to a job: their kind, the jobs that count together, and the value.
    pub(super) fn limits(&self, user: &str, account: &str, qos: &str) -> Vec<(Limit, String, u32)> {
        let mut limits = vec![
            (Limit::RunningJobs, "science".to_owned(), self.group_jobs),
            (Limit::RunningCpus, "science".to_owned(), self.group_cpus),
        ];
        if account == "physics" {
            limits.push((Limit::RunningJobs, format!("{user} in physics"), self.user_jobs));
            limits.push((Limit::SubmittedJobs, format!("{user} in physics"), self.user_submitted));
        } else {
            limits.push((Limit::JobCpus, account.to_owned(), self.job_cpus));
        }
        if qos == SHORT {
            limits.push((Limit::RunningCpus, format!("{user} in {qos}"), self.user_cpus));
            limits.push((Limit::JobMinutes, qos.to_owned(), self.wall_min));
        }
        limits
    }

    /// The text of `associations.conf`. `qos_options` are appended to the line of the QOS.
    pub(super) fn file(&self, qos_options: &str) -> String {
        let Self { group_jobs, group_cpus, user_jobs, user_submitted, .. } = self;
        let Self { job_cpus, user_cpus, wall_min, .. } = self;
        let mut text = format!(
            "QOS - {SHORT}:MaxTRESPerUser=cpu={user_cpus}:MaxWallDurationPerJob={wall_min}\
             {qos_options}\n\
             Cluster - '{CLUSTER}':QOS='normal,{SHORT}':DefaultQOS='normal'\n\
             Parent - 'root'\n\
             User - 'root':DefaultAccount='root'\n\
             Account - 'general'\n\
             Account - 'science':Fairshare=3:GrpJobs={group_jobs}:GrpTRES=cpu={group_cpus}\n\
             Parent - 'science'\n\
             Account - 'physics':MaxJobs={user_jobs}:MaxSubmitJobs={user_submitted}\n\
             Account - 'chemistry':MaxTRESPerJob=cpu={job_cpus}\n"
        );
        for account in ["general"].into_iter().chain(LEAVES) {
            writeln!(text, "Parent - '{account}'").expect("writing to a string cannot fail");
            for (user, _) in USERS {
                writeln!(text, "User - '{user}':DefaultAccount='general'")
                    .expect("writing to a string cannot fail");
            }
        }
        text
    }

    /// One transaction that adds the limited accounts and the QOS.
    pub(super) fn requests(&self) -> Vec<DbdMessage> {
        let text = |text: &str| Some(text.to_owned());
        // TRES 1 is `cpu`.
        let cpus = |count: u32| Some(format!("1={count}"));
        let qos = Qos {
            name: text(SHORT),
            description: text(SHORT),
            max_tres_pu: cpus(self.user_cpus),
            max_wall_pj: self.wall_min,
            ..Qos::default()
        };
        let account = |name: &str| Account {
            name: text(name),
            description: text(name),
            organization: text(name),
            ..Account::default()
        };
        let of = |name: &str| Association {
            acct: text(name),
            cluster: text(CLUSTER),
            ..Association::default()
        };
        let below = |parent, name| Association { parent_acct: text(parent), ..of(name) };
        let (grp_jobs, grp_tres) = (self.group_jobs, cpus(self.group_cpus));
        let (max_jobs, max_submit_jobs) = (self.user_jobs, self.user_submitted);
        let parents = vec![
            Association { grp_jobs, grp_tres, ..below("root", "science") },
            Association { max_jobs, max_submit_jobs, ..below("science", "physics") },
            Association { max_tres_pj: cpus(self.job_cpus), ..below("science", "chemistry") },
        ];
        let users = USERS.map(|(name, _)| User { name: text(name), ..User::default() });
        let members = |leaf| USERS.map(|(user, _)| Association { user: text(user), ..of(leaf) });
        let accounts = ["science"].into_iter().chain(LEAVES).map(account).collect();
        vec![
            DbdMessage::DbdAddQos(listing(vec![qos])),
            DbdMessage::DbdAddAccounts(listing(accounts)),
            DbdMessage::DbdAddAssocs(listing(parents)),
            DbdMessage::DbdAddUsers(listing(users.into())),
            DbdMessage::DbdAddAssocs(listing(LEAVES.into_iter().flat_map(members).collect())),
            DbdMessage::DbdFini(Fini { close_conn: 0, commit: 1 }),
        ]
    }
}
