//! Draws submissions.

use flurm_wire::messages::kill_flags;
use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL, UnixTime};
use serde::Deserialize;

use super::accounts::{ACCOUNTS, QOS};
use super::{Day, Job, PREFIX, USERS, has_accounts, now_s};
use crate::site::Coverage;
use crate::spec::SpanRange;
use crate::workload::MAY_END_UNSTARTED;
use crate::workload::{DEVICES, DRAWN_OPTIONS, SHARED_NAME};
use crate::world::SECOND;
use crate::world::history::{Answer, Effect};
use crate::world::script::Plan;

use self::JobOption as O;

const MEM_PER_CPU: u64 = 1 << 63;
const NICE_OFFSET: u32 = 1 << 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JobOption {
    Account,
    Array,
    Begin,
    Comment,
    Constraint,
    Deadline,
    DefaultTime,
    /// It depends on the starts of the first two jobs, with a delay for each.
    Delays,
    Dependency,
    Exclude,
    Exclusive,
    Gpus,
    Hold,
    Licenses,
    Memory,
    Nice,
    Nodelist,
    Partition,
    Partitions,
    Qos,
    Requeue,
    Reservation,
    Singleton,
    Time,
    TimeMin,
    /// The script outlasts a time limit of one minute, and may have asked for `--signal`.
    Overrun,
}

/// The options that a seed may use.
pub(super) const OPTIONS: &[JobOption] = &[
    O::Array,
    O::Begin,
    O::Comment,
    O::Constraint,
    O::Deadline,
    O::DefaultTime,
    O::Dependency,
    O::Dependency,
    O::Exclude,
    O::Exclusive,
    O::Gpus,
    O::Hold,
    O::Licenses,
    O::Memory,
    O::Nice,
    O::Nodelist,
    O::Partitions,
    O::Requeue,
    O::Singleton,
    O::TimeMin,
    O::Overrun,
];

impl Day<'_> {
    fn dependency(&mut self) -> Option<String> {
        let mut terms = Vec::new();
        for _ in 0..self.one_of(&[1, 1, 2, 2, 3]) {
            let (one, other) = (self.recent_job()?, self.recent_job()?);
            let kind = self.one_of(&["after", "afterany", "afterany", "afterok", "afternotok"]);
            terms.push(match self.rng().below(8) {
                0 => format!("after:{}+1", one.id),
                1 => format!("{kind}:{}:{}", one.id, other.id),
                2..=4 if one.is_array => format!("aftercorr:{}", one.id),
                _ => format!("{kind}:{}", one.id),
            });
        }
        Some(terms.join(self.one_of(&[",", ",", "?"])))
    }

    fn delays(&self) -> Option<String> {
        self.jobs.first_chunk().map(|[a, b]| format!("after:{}+1,after:{}+1", a.id, b.id))
    }

    fn partitions(&mut self) -> String {
        let mut names = vec![self.partition(), self.partition()];
        names.dedup();
        names.join(",")
    }

    /// Sets an option to a random value, if the site has what it names.
    pub(super) fn set(&mut self, desc: &mut JobDesc, option: JobOption) {
        let [_, memory, gpus] = self.site.nodes[0].size;
        match option {
            O::Account if has_accounts(&self.site) => {
                desc.account = Some(self.one_of(&ACCOUNTS).into())
            }
            O::Qos if has_accounts(&self.site) => desc.qos = Some(self.one_of(&QOS).into()),
            O::Gpus if gpus > 0 => {
                desc.tres_per_node = Some(format!("gres/gpu:{}", self.rng().range(1..=gpus)).into())
            }
            O::Licenses if self.site.options.item("Licenses", "tool").is_some() => {
                desc.licenses = Some(self.one_of(&["tool:1", "tool:2"]).into());
            }
            O::Reservation if !self.reservations.is_empty() => {
                let (name, user) = self.one_of(&self.reservations.clone());
                (desc.reservation, desc.user_id) = (Some(name.into()), user);
            }
            O::Account | O::Qos | O::Gpus | O::Licenses | O::Reservation => {}
            O::Array => {
                desc.array_inx = Some(self.one_of(&["1-2", "0-2%1", "1-5:2", "1,2,7%2"]).into())
            }
            O::Begin => desc.begin_time = UnixTime(now_s() + self.one_of(&[3, 8, 20, 45])),
            O::Comment => desc.comment = Some(self.one_of(&["first", "second try"]).into()),
            O::Constraint => desc.features = Some(self.one_of(&["odd", "even", "odd|even"]).into()),
            O::Deadline => {
                desc.deadline = UnixTime(
                    now_s() + i64::from(desc.time_limit.min(9)) * 60 + self.one_of(&[5, 20, 90]),
                )
            }
            O::Delays => desc.dependency = self.delays().map(Into::into),
            O::DefaultTime => desc.time_limit = NO_VAL,
            O::Dependency => {
                (desc.dependency, desc.bitflags) =
                    (self.dependency().map(Into::into), self.rng().below(2));
                if desc.dependency.as_ref().is_some_and(|it| it.contains("aftercorr")) {
                    desc.array_inx = Some("1-2".into());
                }
            }
            O::Exclude => desc.exc_nodes = Some(self.node().into()),
            O::Exclusive => desc.shared = 0,
            O::Hold => desc.priority = 0,
            O::Memory => {
                desc.pn_min_memory = self.one_of(&[
                    memory / 4,
                    memory / 2,
                    memory * 3 / 4,
                    MEM_PER_CPU | (memory / 8),
                ])
            }
            O::Nice => desc.nice = NICE_OFFSET + self.one_of(&[100, 300, 2_000]),
            O::Nodelist => desc.req_nodes = Some(self.node().into()),
            O::Partition => desc.partition = Some(self.partition().into()),
            O::Partitions => desc.partition = Some(self.partitions().into()),
            O::Requeue => desc.requeue = self.one_of(&[0, 0, 1]),
            O::Singleton => {
                (desc.name, desc.dependency) = (Some(PREFIX.into()), Some("singleton".into()));
                desc.user_id = self.one_of(&USERS[..2]);
            }
            O::Time => desc.time_limit = self.one_of(&[1, 1, 2, 3, 5, 9]),
            O::TimeMin => (desc.time_min, desc.time_limit) = (1, self.one_of(&[3, 9])),
            O::Overrun => {
                (desc.time_limit, desc.warn_time) = (1, self.one_of(&[10, 30, 50]));
                (desc.warn_signal, desc.warn_flags) =
                    (libc::SIGURG as u16, self.one_of(&[0, kill_flags::BATCH]));
            }
        }
    }

    pub(super) async fn submit(&mut self, nth: u64, run: SpanRange, options: &[JobOption]) {
        let (all_nodes, all_cpus) = (self.site.nodes.len() as u32, self.site.nodes[0].size[0]);
        let nodes = self.one_of(&[1, 1, 1, 1, 2, 2, all_nodes]).min(all_nodes);
        let cpus = self.rng().range(1..=all_cpus) as u16;
        let per_task = self.one_of(&[1, cpus]);
        let mut desc = JobDesc {
            name: Some(format!("{PREFIX}{nth}").into()),
            user_id: self.one_of(&USERS),
            min_nodes: nodes,
            max_nodes: nodes,
            min_cpus: nodes * u32::from(cpus),
            num_tasks: nodes * u32::from(cpus / per_task),
            ntasks_per_node: cpus / per_task,
            cpus_per_task: per_task,
            ..self.client.job("", 0)
        };
        let usual = [
            (O::Time, 1.0),
            (O::Partition, 0.7),
            (O::Account, 0.8),
            (O::Qos, 0.7),
            (O::Reservation, 0.2),
        ];
        for (option, chance) in usual.into_iter().chain(options.iter().map(|it| (*it, 0.25))) {
            if self.rng().chance(chance) {
                self.set(&mut desc, option);
            }
        }
        if desc.time_limit == NO_VAL || desc.time_min != NO_VAL {
            desc.deadline = UnixTime(0);
        }
        let key = desc.name.as_deref().unwrap_or_default().to_owned();
        let plan = Plan {
            run: if desc.warn_signal == 0 { run.draw(self.rng()) } else { 200 * SECOND },
            exit: self.one_of(&[0, 0, 0, 1, 42]),
            ignore_term: self.rng().chance(0.3),
            cpus: cpus.into(),
            key: Some(key.clone()),
            ..Plan::default()
        };
        (desc.script, desc.group_id) = (Some(plan.script().into()), desc.user_id);
        let (owner, is_array) = (desc.user_id, desc.array_inx.is_some());
        self.log_in(owner);
        let declare = |what: &str, value| {
            self.client.ctx.tell(Effect::Observed { who: key.clone(), what: what.into(), value })
        };
        declare(MAY_END_UNSTARTED, 1);
        declare(DRAWN_OPTIONS, 1);
        if key == PREFIX {
            declare(SHARED_NAME, 1);
        } else if desc.shared != 0
            && self.site.coverage >= Coverage::Jobs
            && !self.site.shares_cpus()
        {
            let gpus =
                desc.tres_per_node.as_ref().and_then(|it| it.rsplit(':').next()?.parse().ok());
            declare(DEVICES, gpus.unwrap_or(0));
        }
        if let Answer::Accepted(id) = self.client.submit(desc).await {
            self.jobs.push(Job { id, owner, is_array });
        }
    }
}
