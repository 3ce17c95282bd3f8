//! Loses the quorum for good, and begins a new epoch from a lagging survivor or from a backup.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use flurm_ctld::Identity;
use flurm_host::admin::{backup, health};
use flurm_host::controller::recovery::Stopped;
use flurm_model::{Cluster, JobBase};
use flurm_rt::{Clock, Env, Fs, OpenMode};
use serde::Deserialize;

use super::{
    Admin, RETRY_PAUSE, expect_all, host_name, listed_jobs, local, text, until, wait_for_stop,
};
use crate::cluster::CONTROLLER;
use crate::replicas::Stop;
use crate::spec::SpanRange;
use crate::system::CONF;
use crate::workload::{ClientContext, Workload, percent};
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::history::History;
use crate::world::ident::SLURM;
use crate::world::net::{Link, LinkFault};
use crate::world::{self, MachineId, SECOND, TaskFuture, process};

/// Observation of a recovery. Its value is the first job ID that the recovered state lacks.
pub(crate) const RECOVERED: &str = "recovered";
/// Observation that the job with this ID has not finished in the recovered state.
pub(crate) const UNFINISHED: &str = "unfinished after the recovery";

/// Path of the backup, on the login host and on the survivor.
const BACKUP: &str = "/backup";
/// Delay of a power loss; about the duration of a recovery.
const POWER_LOSS_AFTER: SpanRange = SpanRange::micros(0, 30_000);

/// Runs `flurm recover` or `flurm restore` once.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct RecoverCluster {
    /// Delay before the survivor falls behind or the backup is taken.
    after: SpanRange,
    /// How long the cluster goes on after that.
    lag: SpanRange,
    /// How long one node stays unreachable after the recovery.
    node_late_by: SpanRange,
    /// Percent of runs in which all disks are lost, and a backup is restored.
    #[serde(default)]
    backup_percent: u8,
    /// Percent of the other controllers that return with their former state.
    #[serde(default)]
    stale_percent: u8,
    /// Percent of recoveries during which the power fails, so that they are repeated.
    #[serde(default)]
    power_loss_percent: u8,
}

/// The jobs of the state from which the new epoch begins.
struct Survived {
    job_id_next: u32,
    jobs: BTreeSet<u32>,
    unfinished: Vec<u32>,
}

/// The results of `flurm recover` and `flurm restore`.
#[derive(Default)]
struct Report {
    /// The state that the first run read; a later one may read a recovered state.
    survived: Option<Survived>,
    result: Option<Result<(), String>>,
}

impl Survived {
    fn of(cluster: &Cluster) -> Self {
        let is_live =
            |base| matches!(base, JobBase::Pending | JobBase::Running | JobBase::Suspended);
        Self {
            job_id_next: cluster.job_id_next(),
            jobs: cluster.jobs().map(|job| job.id.0).collect(),
            unfinished: cluster
                .jobs()
                .filter(|job| is_live(job.base))
                .map(|job| job.id.0)
                .collect(),
        }
    }
}

/// The body of `flurm recover` and `flurm restore`.
async fn tool(env: SimEnv, from_backup: bool, report: &RefCell<Report>) -> Result<(), String> {
    let own = Identity { uid: SLURM.0, gid: SLURM.1 }.into();
    let stopped = Stopped::open(env.clone(), CONF.as_ref(), &own, None).await.map_err(text)?;
    let next_id = |cluster: &Cluster| {
        report.borrow_mut().survived.get_or_insert_with(|| Survived::of(cluster));
        cluster.job_id_after_gap(env.clock().wall())
    };
    if from_backup {
        let file = env.fs().open(BACKUP.as_ref(), OpenMode::Read).await;
        let file = file.map_err(|error| error.to_string())?;
        let read = stopped.read_backup(&file).await.map_err(text)?;
        let next = next_id(&read.1);
        return stopped.restore(&file, read, next).await.map(drop).map_err(text);
    }
    let cluster = stopped.replay(&[]).await.map_err(text)?.cluster;
    let next = next_id(&cluster);
    stopped.recover(cluster, next).await.map(drop).map_err(text)
}

/// Takes a backup and copies it to `machine`.
async fn back_up(admin: &Admin, machine: MachineId) -> Result<(), String> {
    let env = admin.client.env();
    let file = env.fs().open(BACKUP.as_ref(), OpenMode::Create).await;
    backup::download(&admin.client, &file.map_err(text)?).await.map_err(text)?;
    let copied = world::with(|w| {
        let bytes = w.machine_mut(env.place().machine).disk.peek(BACKUP.as_ref())?;
        w.machine_mut(machine).disk.install(BACKUP.as_ref(), &bytes)
    });
    copied.map_err(|error| error.to_string())
}

impl RecoverCluster {
    /// Lets the survivor or the backup fall behind, and then stops every controller.
    async fn lose_quorum(
        self,
        admin: &mut Admin,
        index: usize,
        backup: bool,
    ) -> Result<(), String> {
        let cluster = Rc::clone(&admin.cluster);
        let (survivor, mut cut) = (cluster.controllers[index], None);
        let mut running = cluster.controllers.clone();
        if backup {
            back_up(admin, survivor).await?;
        } else {
            until("the survivor must catch up", async || {
                let lag = health::survey(&admin.client).await.controllers[index].lag;
                if lag == Some(0) { Ok(()) } else { Err(format!("its lag is {lag:?}")) }
            })
            .await?;
            if admin.ctx.rng.chance(0.5) {
                let fault = LinkFault::between(&[survivor], &cluster.controllers, Link::CUT);
                cut = Some(cluster.break_links(&fault));
            } else {
                cluster.hold(running.remove(index), CONTROLLER);
            }
        }
        admin.ctx.pause(self.lag).await;
        for machine in running {
            cluster.hold(machine, CONTROLLER);
        }
        // Replies and launches that are under way belong to the former epoch.
        world::wait(SECOND).await;
        if let Some(cut) = cut {
            cluster.mend_links(cut);
        }
        Ok(())
    }

    /// Runs the tool on `machine` until it has ended without a power loss.
    async fn run_tool(
        self,
        admin: &mut Admin,
        machine: MachineId,
        backup: bool,
    ) -> Result<Survived, String> {
        let report = Rc::new(RefCell::new(Report::default()));
        loop {
            let shared = Rc::clone(&report);
            process::start_component(machine, "flurm", SLURM, move |process| {
                local::task(async move {
                    let result =
                        tool(SimEnv::new(ProcessRef { machine, process }), backup, &shared);
                    let result = result.await;
                    shared.borrow_mut().result = Some(result);
                })
            });
            if !percent(&mut admin.ctx.rng, self.power_loss_percent.min(90)) {
                break;
            }
            admin.ctx.pause(POWER_LOSS_AFTER).await;
            admin.cluster.power_off(machine);
            let result = report.borrow_mut().result.take();
            flurm_base::sometimes!(result.is_none(), "an interrupted recovery was repeated");
            result.transpose()?;
            world::wait(RETRY_PAUSE).await;
            admin.cluster.power_on(machine);
        }
        let ended = async || report.borrow_mut().result.take().ok_or_else(|| "it runs".to_owned());
        until("the recovery must end", ended).await??;
        report.take().survived.ok_or_else(|| "the recovery read no state".to_owned())
    }

    /// Brings the other controllers back in turn: two with their former state would have a quorum.
    async fn rejoin(self, admin: &mut Admin, survivor: MachineId) -> Result<(), String> {
        let cluster = Rc::clone(&admin.cluster);
        for machine in cluster.controllers.iter().copied().filter(|it| *it != survivor) {
            let is_stale = percent(&mut admin.ctx.rng, self.stale_percent);
            if is_stale {
                Stop::Fenced.expect_on(machine);
                cluster.release(machine, CONTROLLER);
                wait_for_stop(machine, Stop::Fenced).await?;
                cluster.hold(machine, CONTROLLER);
            }
            admin.empty(machine);
            cluster.release(machine, CONTROLLER);
        }
        Ok(())
    }

    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        admin.ctx.pause(self.after).await;
        let former_epoch = admin.healthy().await?.epoch;
        let (index, survivor) = admin.pick_controller();
        let backup = percent(&mut admin.ctx.rng, self.backup_percent);
        let replicated = listed_jobs(admin).await;
        self.lose_quorum(admin, index, backup).await?;
        if backup {
            admin.empty(survivor);
        }
        let survived = self.run_tool(admin, survivor, backup).await?;
        expect_all(&replicated, &survived.jobs, "the recovered state")?;
        let name = host_name(survivor);
        admin.observe(&name, RECOVERED, survived.job_id_next.into());
        for job in &survived.unfinished {
            admin.observe(&name, UNFINISHED, (*job).into());
        }

        let cluster = Rc::clone(&admin.cluster);
        let late: Vec<_> = admin.ctx.rng.pick(&cluster.nodes).copied().into_iter().collect();
        let cut = cluster.break_links(&LinkFault::between(&late, &cluster.controllers, Link::CUT));
        let mender = Rc::clone(&cluster);
        cluster.begin(self.node_late_by.draw(&mut admin.ctx.rng), move || mender.mend_links(cut));
        cluster.release(survivor, CONTROLLER);
        expect_all(&survived.jobs, &listed_jobs(admin).await, "the new epoch")?;

        self.rejoin(admin, survivor).await?;
        admin.healthy().await?;
        match admin.verified().await?.epoch {
            epoch if former_epoch < epoch => Ok(()),
            epoch => Err(format!("epoch {epoch} follows epoch {former_epoch}")),
        }
    }
}

impl Workload for RecoverCluster {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let what = *self;
        super::start(ctx, async move |admin: &mut Admin| what.run(admin).await)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        super::check(history)
    }
}
