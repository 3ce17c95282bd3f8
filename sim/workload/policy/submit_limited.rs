//! Defines accounts and a QOS with limits, and submits more than they allow.

use flurm_wire::records::JobDesc;
use flurm_wire::{DbdMessage, Errno};
use serde::Deserialize;

use super::accounts::{Accounts, JOB_CPUS_MAX, LEAVES, SHORT};
use super::{USERS, run_time, set_owner};
use crate::spec::{CountRange, SpanRange};
use crate::workload::audit::stores;
use crate::workload::{ClientContext, Workload};
use crate::world::history::{Answer, Effect, History};
use crate::world::{self, SECOND, TaskFuture};

/// Path of `associations.conf`.
const ASSOCIATIONS: &str = "/etc/slurm/associations.conf";
/// Part of the key of each job.
const KEY: &str = "-limited";
/// Time that jobs above a limit of their own get to start wrongly, after the last submission.
const PATIENCE: SpanRange = SpanRange::secs(5, 10);

fn pause() -> SpanRange {
    SpanRange::micros(10_000, 600_000)
}

/// The cluster must have `AccountingStorageEnforce=limits`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitLimited {
    /// Number of jobs.
    jobs: CountRange,
    /// Add the accounts to the accounting store instead of `associations.conf`.
    #[serde(default)]
    sacctmgr: bool,
    /// More options of the QOS in `associations.conf`, such as `:Flags=DenyOnLimit`.
    #[serde(default)]
    qos_options: String,
    /// Percentage of jobs without a time limit, which get that of their `MaxWall`.
    #[serde(default)]
    untimed_percent: u8,
    /// Pause between submissions.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

pub(in crate::workload) fn install(text: &str) {
    world::with(|w| w.history.evidence.accounts = crate::site::Accounts::parse(text));
    let cluster = crate::cluster::current().expect("clients are started within a cluster");
    for machine in &cluster.controllers {
        let path = ASSOCIATIONS.as_ref();
        world::with(|w| w.machine_mut(*machine).disk.install(path, text.as_bytes()))
            .expect("a new disk has room for a configuration");
    }
}

/// Repeats the transaction until its commit is acknowledged.
async fn add_to_store(ctx: &mut ClientContext, accounts: Accounts) {
    let requests = accounts.requests();
    loop {
        ctx.api.nap(SECOND).await;
        let store = *ctx.rng.pick(&stores()).expect("the scenario has accounting");
        let replies = ctx.api.accounting(store, &requests).await;
        if let Some(DbdMessage::PersistRc(commit)) = replies.get(requests.len() - 1)
            && commit.rc == 0
        {
            return;
        }
    }
}

impl SubmitLimited {
    /// Submits a job. Returns its ID if it is accepted although it can never start.
    async fn submit(&self, ctx: &mut ClientContext, accounts: Accounts, nth: u64) -> Option<u32> {
        let (user, uid) = USERS[ctx.rng.index(0..2)];
        let account = LEAVES[ctx.rng.index(0..LEAVES.len())];
        let qos = if ctx.rng.chance(0.5) { SHORT } else { "normal" };
        let (cpus, minutes) =
            (ctx.rng.range(1..=JOB_CPUS_MAX) as u32, ctx.rng.range(5..=10) as u32);
        let mut wanted = ctx.plain_job(format!("c{}{KEY}{nth}", ctx.client), cpus, self.run);
        let is_untimed =
            self.untimed_percent > 0 && ctx.rng.range(1..=100) <= self.untimed_percent.into();
        let minutes = (!is_untimed).then_some(minutes);
        (wanted.account, wanted.time_limit_min) = (Some(account.into()), minutes);
        let minutes = minutes.unwrap_or(0);
        let mut is_too_large = false;
        for (limit, scope, most) in accounts.limits(user, account, qos) {
            ctx.declare(&wanted.key, &limit.observation(&scope), most.into());
            is_too_large |= limit.is_per_job() && limit.amount(cpus, minutes) > most.into();
        }
        let edit = move |desc: &mut JobDesc| {
            set_owner(desc, uid);
            desc.qos = Some(qos.into());
        };
        ctx.submit_with(&wanted, &edit).await.filter(|_| is_too_large)
    }
}

impl Workload for SubmitLimited {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let (what, accounts) = (self.clone(), Accounts::draw(&mut ctx.rng));
        if !what.sacctmgr {
            install(&accounts.file(&what.qos_options));
        }
        Box::pin(async move {
            if what.sacctmgr {
                add_to_store(&mut ctx, accounts).await;
            }
            let mut too_large = Vec::new();
            for nth in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                too_large.extend(what.submit(&mut ctx, accounts, nth).await);
            }
            ctx.pause(PATIENCE).await;
            for job in too_large {
                ctx.cancel(job).await;
            }
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let unknown = [Errno::ESLURM_INVALID_ACCOUNT.0, Errno::ESLURM_INVALID_QOS.0];
        history.effects().iter().try_for_each(|(_, effect)| match effect {
            Effect::Submitted { key, answer: Answer::Refused(error) }
                if key.contains(KEY) && unknown.contains(error) =>
            {
                Err(format!("submission {key} was refused: {}", Errno(*error)))
            }
            _ => Ok(()),
        })
    }
}
