//! Routine administration: holding, releasing, requeuing and updating jobs, draining and resuming
//! nodes, reconfiguring, and creating and deleting partitions.

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client};
use crate::spec::{CountRange, SpanRange};
use crate::system::{CONF, KEY};
use crate::world::history::{Answer, Effect, Order, SeenJob, SeenNode};
use crate::world::{self, MachineId, TaskFuture, net};

/// Observed of a node when it is taken out of slurm.conf.
pub(crate) const NODE_REMOVED: &str = "removed from the configuration";

fn pause() -> SpanRange {
    SpanRange::micros(200_000, 4_000_000)
}

/// Maximum number of cores to reserve on a node; nodes must have at least one more.
const CORES_RESERVED_MAX: u64 = 3;

/// Orders that an operator may give.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Operation {
    /// Holds a pending job, and releases it later.
    Hold,
    /// Requeues a running job.
    Requeue,
    /// Requeues a cancelled job.
    RequeueCancelled,
    /// Changes a pending job's priority.
    Priority,
    /// Changes a job's time limit.
    TimeLimit,
    /// Drains a node, and resumes it later.
    Drain,
    /// Reserves a node for an unused account, and deletes the reservation later.
    Reserve,
    /// Like `Reserve`, for some cores of a node.
    ReserveCores,
    /// Reads the configuration files again.
    Reconfigure,
    /// Creates a partition, and deletes it later.
    Partition,
    /// Asks another controller to take over.
    Takeover,
    /// Sets a powered-off node DOWN, and resumes it later.
    BuryTheDead,
    /// Sets a responding node DOWN if every controller reaches it, and resumes it later.
    TakeDown,
    /// Mistakenly sets an unresponsive but running node DOWN, and resumes it later.
    BuryTheLiving,
    /// Takes the last node out of the configuration, and puts it back later.
    RemoveNode,
    /// Installs a new `slurm.key` on every machine and reconfigures.
    ReplaceKey,
}

fn everything() -> Vec<Operation> {
    use Operation::{Drain, Hold, Partition, Priority, Reconfigure, Requeue, TimeLimit};
    vec![Hold, Requeue, Priority, TimeLimit, Drain, Reconfigure, Partition]
}

/// Operators who issue random orders.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Operate {
    /// Number of operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of orders.
    orders: CountRange,
    /// Pause between orders.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Operations to choose from.
    #[serde(default = "everything")]
    does: Vec<Operation>,
}

/// Base states of Slurm's protocol.
const PENDING: u32 = 0;
const RUNNING: u32 = 1;
const CANCELLED: u32 = 4;
/// Node state flag for "not responding".
const NO_RESPOND: u32 = 1 << 11;
/// Longest time limit that is set, minutes.
const LIMIT_MAX_MIN: u64 = 600;

/// A pending reversal of an earlier operation.
enum Undo {
    Order(Order),
    /// The previous slurm.conf.
    Conf(String),
}

struct Operator {
    ctx: ClientContext,
    later: Vec<Undo>,
    made: u32,
}

/// Whether a machine has power; `None` if it does not exist.
fn is_up(name: &str) -> Option<bool> {
    world::with(|w| Some(w.machine(w.machine_named(name)?).up))
}

/// Whether every controller can talk to a node.
fn reached_by_all(node: &str) -> bool {
    world::with(|w| {
        let Some(node) = w.machine_named(node) else { return false };
        let is_controller = |machine: &world::Machine| machine.name.starts_with("ctl");
        let ids = (0..).map(MachineId).zip(&w.machines);
        let mut controllers = ids.filter(|(_, machine)| is_controller(machine)).map(|(id, _)| id);
        w.machine(node).up && controllers.all(|id| net::passes_both_ways(w, id, node))
    })
}

/// The configuration on the disk of the first machine.
fn conf() -> Option<String> {
    let bytes = world::with(|w| w.machines.first_mut()?.disk.peek(CONF.as_ref()).ok())?;
    String::from_utf8(bytes).ok()
}

/// Puts a file onto every machine.
fn install_everywhere(path: &str, text: &str) {
    world::with(|w| {
        for machine in &mut w.machines {
            let installed = machine.disk.install(path.as_ref(), text.as_bytes());
            installed.expect("the disk has room for the file");
        }
    });
}

/// Removes the last node from slurm.conf. Returns `None` if only one is left, or if another
/// operator has removed one, since restoring this version would make that removal permanent.
fn without_last_node(text: &str) -> Option<String> {
    let nodes = text.lines().filter(|line| line.starts_with("NodeName=")).count();
    let taken_out = format!("n{}", nodes + 1);
    if nodes < 2 || world::with(|w| w.machine_named(&taken_out).is_some()) {
        return None;
    }
    let last = format!("NodeName=n{nodes} ");
    let kept = text.lines().filter(|line| !line.starts_with(&last));
    let (all, fewer) = (format!("Nodes=n[1-{nodes}]"), format!("Nodes=n[1-{}]", nodes - 1));
    Some(kept.map(|line| line.replace(&all, &fewer) + "\n").collect())
}

impl Operator {
    async fn job_in(&mut self, state: u32) -> Option<SeenJob> {
        let Response::Answer(jobs) = self.ctx.api.list().await else { return None };
        let fit: Vec<SeenJob> = jobs.into_iter().filter(|job| job.state == state).collect();
        self.ctx.rng.pick(&fit).cloned()
    }

    async fn node(&mut self) -> Option<String> {
        let Response::Answer(nodes) = self.ctx.api.nodes().await else { return None };
        self.ctx.rng.pick(&nodes).map(|node| node.name.clone())
    }

    /// Picks a node that satisfies `fit` and whose not-responding flag equals `silent`.
    async fn node_that(&mut self, silent: bool, fit: fn(&str) -> bool) -> Option<String> {
        let Response::Answer(nodes) = self.ctx.api.nodes().await else { return None };
        let is_one = |node: &&SeenNode| (node.state & NO_RESPOND != 0) == silent && fit(&node.name);
        let nodes: Vec<&SeenNode> = nodes.iter().filter(is_one).collect();
        Some(self.ctx.rng.pick(&nodes)?.name.clone())
    }

    fn remove_node(&mut self) -> Option<Order> {
        let before = conf()?;
        if self.later.iter().any(|undo| matches!(undo, Undo::Conf(_))) {
            return None;
        }
        world::evidence::note_alteration();
        install_everywhere(CONF, &without_last_node(&before)?);
        let who = format!("n{}", before.lines().filter(|it| it.starts_with("NodeName=")).count());
        self.ctx.tell(Effect::Observed { who, what: NODE_REMOVED.into(), value: 1 });
        self.later.push(Undo::Conf(before));
        Some(Order::Reconfigure)
    }

    fn replace_key(&mut self) -> Order {
        install_everywhere(KEY, &format!("the simulated key number {}", self.ctx.rng.next_u64()));
        Order::Reconfigure
    }

    async fn act(&mut self, does: Operation) -> Option<()> {
        let (order, undo) = match does {
            Operation::RemoveNode => (self.remove_node()?, None),
            Operation::ReplaceKey => (self.replace_key(), None),
            Operation::BuryTheDead => {
                let node = self.node().await?;
                (!is_up(&node)?).then_some(())?;
                (Order::Down(node.clone()), Some(Order::Resume(node)))
            }
            Operation::BuryTheLiving => {
                let node = self.node_that(true, |name| is_up(name) == Some(true)).await?;
                (Order::Down(node.clone()), Some(Order::Resume(node)))
            }
            Operation::TakeDown => {
                let node = self.node_that(false, |_| true).await?;
                reached_by_all(&node).then_some(())?;
                (Order::Down(node.clone()), Some(Order::Resume(node)))
            }
            Operation::Hold => {
                let job = self.job_in(PENDING).await?.job;
                (Order::Hold(job), Some(Order::Release(job)))
            }
            Operation::Requeue => (Order::Requeue(self.job_in(RUNNING).await?.job), None),
            Operation::RequeueCancelled => {
                (Order::Requeue(self.job_in(CANCELLED).await?.job), None)
            }
            Operation::Priority => {
                let job = self.job_in(PENDING).await?.job;
                let priority = self.ctx.rng.range(1..=1_000_000) as u32;
                (Order::Priority(job, priority), None)
            }
            Operation::TimeLimit => {
                let state = if self.ctx.rng.chance(0.5) { PENDING } else { RUNNING };
                let job = self.job_in(state).await?.job;
                let minutes = self.ctx.rng.range(LIMIT_MAX_MIN / 2..=LIMIT_MAX_MIN) as u32;
                (Order::TimeLimit(job, minutes), None)
            }
            Operation::Drain => {
                let node = self.node().await?;
                (Order::Drain(node.clone()), Some(Order::Resume(node)))
            }
            Operation::Reserve => {
                let node = self.node().await?;
                (Order::Reserve(node.clone(), 0), Some(Order::Unreserve(node)))
            }
            Operation::ReserveCores => {
                let node = self.node().await?;
                let cores = self.ctx.rng.range(1..=CORES_RESERVED_MAX) as u32;
                (Order::Reserve(node.clone(), cores), Some(Order::Unreserve(node)))
            }
            Operation::Reconfigure => (Order::Reconfigure, None),
            Operation::Takeover => (Order::Takeover, None),
            Operation::Partition => {
                self.made += 1;
                let name = format!("extra{}x{}", self.ctx.client, self.made);
                (Order::CreatePartition(name.clone()), Some(Order::DeletePartition(name)))
            }
        };
        let answer = self.ctx.order(order).await;
        if answer != Answer::None {
            flurm_base::sometimes!(answer == Answer::Done, "an operator's order was done");
        }
        self.later.extend(undo.map(Undo::Order));
        Some(())
    }

    async fn undo_one(&mut self) {
        let nth = self.ctx.rng.index(0..self.later.len());
        let order = match self.later.swap_remove(nth) {
            Undo::Order(order) => order,
            Undo::Conf(text) => {
                install_everywhere(CONF, &text);
                Order::Reconfigure
            }
        };
        // A refusal is fine: the job may have finished.
        let _checked_by_oracles = self.ctx.order(order).await;
    }
}

impl Workload for Operate {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let orders = ctx.share(what.orders);
            let mut operator = Operator { ctx, later: Vec::new(), made: 0 };
            for _ in 0..orders {
                operator.ctx.pause(what.pause).await;
                if !operator.later.is_empty() && operator.ctx.rng.chance(0.5) {
                    operator.undo_one().await;
                    continue;
                }
                if let Some(does) = operator.ctx.rng.pick(&what.does).copied() {
                    let _nothing_to_do_it_to = operator.act(does).await;
                }
            }
            while !operator.later.is_empty() {
                operator.undo_one().await;
            }
        })
    }
}
