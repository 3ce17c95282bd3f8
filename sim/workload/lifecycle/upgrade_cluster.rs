//! Upgrades all but one controller, rolls back, upgrades everything, finalizes, and then tries to
//! roll one controller back.

use flurm_base::Span;
use flurm_host::admin::upgrade::{self, Rollout};
use flurm_host::admin::{Build, CallError, Request};
use flurm_model::{CLUSTER_VERSION_OLDEST as OLD, FORMAT_VERSION as NEW};
use serde::Deserialize;

use super::{Admin, REPLY_MAX, text, until, wait_for_stop};
use crate::replicas::Stop;
use crate::spec::SpanRange;
use crate::workload::{ClientContext, Workload, pause};
use crate::world::TaskFuture;
use crate::world::history::{Answer, History, Order};

/// How long a daemon may take to be healthy after its reload.
const RELOAD_MAX: Span = Span::secs(15);

/// Runs `flurm upgrade` in a cluster that begins on the previous release.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct UpgradeCluster {
    /// Pause between the stages.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Whether a failed rollout is repeated, as it must be under faults. Otherwise it fails the run.
    #[serde(default)]
    retries: bool,
}

/// Waits for a healthy cluster, and checks its version.
async fn expect_version(admin: &Admin, expected: u8, stage: &str) -> Result<(), String> {
    match admin.healthy().await?.cluster_version {
        found if found == expected => Ok(()),
        found => Err(format!("{stage}, the cluster version is {found} instead of {expected}")),
    }
}

async fn finalize(admin: &Admin) -> Result<u8, String> {
    let versions = upgrade::versions(&admin.client).await.map_err(text)?;
    upgrade::finalize(&admin.client, &versions).await.map_err(text)
}

/// Installs the old release on one controller of a finalized cluster. It must refuse to reload, and
/// refuse to run after a restart.
async fn roll_back_too_late(admin: &mut Admin) -> Result<(), String> {
    let (index, machine) = admin.pick_controller();
    let (client, endpoint) = (&admin.client, &admin.client.controllers()[index]);
    // It answers a verification only after it has applied the finalization.
    admin.verified().await?;
    Stop::TooOld.expect_on(machine);
    admin.cluster.install(&[machine], OLD);
    let request = Request::Reload { cluster_version: NEW };
    match client.call::<Build>(endpoint, &request, REPLY_MAX).await {
        Ok(_) => return Err(format!("{} reloaded a release that is too old", endpoint.name)),
        Err(CallError::Foreign) => return Err(format!("{} knows no reload", endpoint.name)),
        Err(CallError::Refused(_) | CallError::Unreachable(_) | CallError::NoReply(_)) => {}
    }
    admin.restart(machine);
    wait_for_stop(machine, Stop::TooOld).await?;
    admin.cluster.install(&[machine], NEW);
    Ok(())
}

impl UpgradeCluster {
    /// Reloads every daemon, then changes the leader and reconfigures.
    async fn roll_out(self, admin: &mut Admin) -> Result<(), String> {
        let batch = admin.ctx.rng.range(1..=3) as usize;
        let rollout = Rollout { client: &admin.client, batch, wait: RELOAD_MAX, progress: &drop };
        match self.retries {
            true => {
                until("the rollout must succeed", async || rollout.run().await.map_err(text))
                    .await?
            }
            false => rollout.run().await.map_err(text)?,
        }
        let health = admin.healthy().await?;
        for (member, machine) in health.controllers.iter().zip(&admin.cluster.controllers) {
            let running = member.status.as_ref().map(|it| it.daemon.build.cluster_version_max);
            if running != Some(admin.cluster.installed(*machine)) {
                return Err(format!("{} does not run the installed release", member.endpoint.name));
            }
        }
        for order in [Order::Takeover, Order::Reconfigure] {
            let answer = admin.ctx.order(order.clone()).await;
            if answer != Answer::Done && !self.retries {
                return Err(format!("{order:?} failed after a rollout: {answer:?}"));
            }
        }
        admin.ctx.pause(self.pause).await;
        Ok(())
    }

    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        let machines = admin.cluster.machines();
        admin.ctx.pause(SpanRange::secs(3, 4)).await;
        expect_version(admin, OLD, "at first").await?;

        let (_, left_behind) = admin.pick_controller();
        admin.cluster.install(&machines, NEW);
        admin.cluster.install(&[left_behind], OLD);
        self.roll_out(admin).await?;
        // The tool and the leader each have a check. An old leader succeeds without a change.
        let by_tool = finalize(admin).await;
        let by_leader = admin.client.ask(&Request::Finalize, REPLY_MAX).await.map_err(text);
        if [by_tool, by_leader].contains(&Ok(NEW)) {
            return Err("the upgrade was finalized although a controller is too old".to_owned());
        }
        expect_version(admin, OLD, "with an old controller").await?;

        for version in [OLD, NEW] {
            admin.cluster.install(&machines, version);
            self.roll_out(admin).await?;
            expect_version(admin, OLD, "before the finalization").await?;
        }
        until("the finalization must succeed", async || finalize(admin).await).await?;
        expect_version(admin, NEW, "after the finalization").await?;
        admin.ctx.order(Order::Reconfigure).await;

        roll_back_too_late(admin).await?;
        expect_version(admin, NEW, "after a late rollback").await?;
        admin.verified().await.map(drop)
    }
}

impl Workload for UpgradeCluster {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn first_version(&self) -> Option<u8> {
        Some(OLD)
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let what = *self;
        super::start(ctx, async move |admin: &mut Admin| what.run(admin).await)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        super::check(history)
    }
}
