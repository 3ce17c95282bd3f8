//! Reboots nodes and runs the power saving programs.
//!
//! The leader commits due power transitions. Each creates an order, which stays outstanding until
//! the program's run is committed. As in Slurm, a failure is logged and not retried: the outcome
//! depends on whether the node comes up or goes down in time.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_base::{Span, Time, hostlist};
use flurm_conf::Conf;
use flurm_model::{Cluster, Command, FenceKind, NodeName, Operation, PowerProgram};
use flurm_rt::{Clock, Env, Fs};
use flurm_wire::{Errno, Message};

use crate::controller::leader::fencing;
use crate::controller::orders::{OrderError, call_node, commit};
use crate::controller::state::Controller;
use crate::log_target::POWER;
use crate::net::rpc::return_code;
use crate::site_program::{self, SiteProgram};

/// The programs that run on this leader, each with the time at which it became due. Clones share them.
///
/// Several orders can lead to one run: each rebooting node has its own, and an order changes when
/// one of its nodes registers while the program still runs.
#[derive(Clone, Default)]
pub(super) struct Running(Arc<Mutex<BTreeSet<(PowerProgram, Time)>>>);

/// An entry of [`Running`], until it is dropped.
struct Run<'a>(&'a Running, (PowerProgram, Time));

impl Running {
    fn begin(&self, due: (PowerProgram, Time)) -> Option<Run<'_>> {
        let is_first = self.0.lock().insert(due);
        is_first.then(|| Run(self, due))
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Logs a power transition that is about to be proposed; ignores other commands.
pub(crate) fn log(command: &Command) {
    if let Operation::Power { step, nodes, .. } = &command.operation {
        tracing::info!(target: POWER, "{step:?}: {}", hostlist::compress(nodes.iter().map(NodeName::as_str)));
    }
}

/// Sends `nodes` a reboot request, or runs a program for all nodes for which it is due since then.
pub(super) async fn run<E: Env>(
    controller: &Controller<E>,
    running: &Running,
    program: PowerProgram,
    since: Time,
    nodes: &[NodeName],
) -> Result<(), OrderError> {
    let clock = controller.env().clock();
    let done = |nodes| Operation::PowerProgramRan { program, since, nodes }.at(clock.wall());
    let conf = controller.setup().conf();
    let options = flurm_conf::Parameters(conf.text("SlurmctldParameters").to_owned());
    if program == PowerProgram::Reboot && !options.has("reboot_from_controller") {
        for node in nodes {
            reboot(controller, node).await?;
        }
        return commit(controller, &done(nodes.to_vec())).await;
    }
    let _run = running.begin((program, since)).ok_or(OrderError::InProgress)?;
    let nodes = nodes_due(&controller.cluster(), (program, since));
    if nodes.is_empty() {
        return Ok(());
    }
    run_program(controller, &conf, program, since, &nodes).await?;
    commit(controller, &done(nodes)).await
}

fn nodes_due(cluster: &Cluster, due: (PowerProgram, Time)) -> Vec<NodeName> {
    let nodes = cluster.nodes().filter(|node| node.power_program_due() == Some(due));
    nodes.map(|node| node.conf.name.clone()).collect()
}

async fn run_program<E: Env>(
    controller: &Controller<E>,
    conf: &Conf,
    program: PowerProgram,
    since: Time,
    nodes: &[NodeName],
) -> Result<(), OrderError> {
    let key = match program {
        PowerProgram::Reboot => "RebootProgram",
        PowerProgram::Suspend => "SuspendProgram",
        PowerProgram::Resume => "ResumeProgram",
        PowerProgram::ResumeFail => "ResumeFailProgram",
    };
    let mut environment = vec![format!("SLURM_CLUSTER_NAME={}", conf.cluster_name)];
    environment.push(format!("SLURM_CONF={}", controller.setup().conf_path().display()));
    let file = match program {
        PowerProgram::Resume => resume_file(controller, since, nodes).await,
        _ => None,
    };
    environment.extend(file.iter().map(|path| format!("SLURM_RESUME_FILE={}", path.display())));
    tracing::debug!(target: POWER, "running {key} for {} nodes", nodes.len());
    let longest = longest_timeout(conf);
    let site = SiteProgram {
        container: controller.container_name(format_args!("{program:?}_{}", since.micros())),
        command: conf.text(key).to_owned(),
        arguments: vec![hostlist::compress(nodes.iter().map(NodeName::as_str))],
        environment,
        limit: longest.duration().max(Duration::from_secs(1)),
    };
    let powers_down = nodes.iter().filter(|_| program == PowerProgram::Suspend);
    let outages: Vec<_> = powers_down.filter_map(|it| fencing::outage_of(controller, it)).collect();
    let fences = controller.setup().flurm().power_down_fences()
        || flurm_base::planted::is("host_takes_any_power_down_for_a_fence");
    match site_program::run(controller.env(), site).await {
        // An empty command runs nothing, so it is no evidence.
        Ok(()) if conf.text(key).trim().is_empty() => {}
        Ok(()) if !fences => {
            for (node, _) in outages {
                tracing::warn!(
                    target: POWER,
                    "the power-down of lost node {node} is not a fence; run `flurm node fence \
                     {node}` once it is off, or set FenceProgram in flurm.conf"
                );
            }
        }
        Ok(()) => {
            for outage in outages {
                fencing::record(controller, outage, FenceKind::PowerDown).await?;
            }
        }
        Err(text) => tracing::error!(target: POWER, "{key}: {text}"),
    }
    if let Some(path) = file
        && let Err(error) = controller.env().fs().remove(&path).await
    {
        tracing::debug!(target: POWER, "{}: {error}", path.display());
    }
    Ok(())
}

/// Returns the time that a program may take: the longest timeout of the cluster or a partition.
fn longest_timeout(conf: &Conf) -> Span {
    let own = conf.partitions.iter().filter_map(|it| it.suspend_timeout_s.max(it.resume_timeout_s));
    let own = Span::secs(own.max().unwrap_or(0).into());
    own.max(conf.times.suspend_timeout).max(conf.times.resume_timeout)
}

async fn reboot<E: Env>(controller: &Controller<E>, node: &NodeName) -> Result<(), OrderError> {
    let order = controller.with_tables(|view| view.reboot_order(node));
    let Some(order) = order else { return Ok(()) };
    let reply = call_node(controller, node, &Message::RequestRebootNodes(order)).await?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => Ok(()),
        errno => Err(OrderError::Refused(errno)),
    }
}

/// Writes the `SLURM_RESUME_FILE` for `ResumeProgram`: the jobs that the nodes are resumed for.
async fn resume_file<E: Env>(
    controller: &Controller<E>,
    since: Time,
    nodes: &[NodeName],
) -> Option<PathBuf> {
    let (cluster, now) = (controller.cluster(), controller.env().clock().wall());
    let jobs = flurm_ctld::ViewContext::new(&cluster, now).resumed_for(nodes);
    let job = |job: flurm_ctld::ResumedFor| {
        let record = cluster.job(flurm_base::JobId(job.job));
        let (exclusive, _) = record.map(|it| cluster.sharing_codes(it)).unwrap_or_default();
        serde_json::json!({
            "exclusive": (["NO", "NODE", "USER", "MCS", "TOPO"].get(usize::from(exclusive))),
            "priority": record.map(|it| it.priority),
            "extra": job.extra,
            "features": job.features,
            "job_id": job.job,
            "nodes_alloc": job.nodes,
            "nodes_resume": job.resumed,
            "oversubscribe": job.oversubscribe,
            "partition": job.partition,
            "reservation": job.reservation,
        })
    };
    let all = hostlist::compress(nodes.iter().map(NodeName::as_str));
    let jobs: Vec<_> = jobs.into_iter().map(job).collect();
    let text = serde_json::json!({ "all_nodes_resume": all, "jobs": jobs }).to_string();
    let path = controller.data_dir();
    let path = path.join(format!("resume_{}.json", since.micros()));
    match controller.env().fs().replace(&path, text.as_bytes(), 0o600).await {
        Ok(()) => Some(path),
        Err(error) => {
            tracing::error!(target: POWER, "{}: {error}", path.display());
            None
        }
    }
}
