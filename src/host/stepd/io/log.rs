//! What a step daemon tells its srun of its work (srun(1), `--slurmd-debug`).

use flurm_node::step::StepOrder;
use flurm_rt::{Env, ExitStatus};
use flurm_wire::io_channel::Stream;

use crate::stepd::io::hub::{Hub, Source};

/// Slurm's levels of messages, as far as srun asks for them.
const LEVELS: [&str; 7] = ["quiet", "fatal", "error", "info", "verbose", "debug", "debug2"];
/// What is said of tasks.
const VERBOSE: u16 = 4;
/// How they are started.
const DEBUG: u16 = 5;
/// What they may use.
const DEBUG2: u16 = 6;

/// Tells srun what is done.
#[derive(Clone)]
pub(crate) struct StepLog<E: Env> {
    hub: Hub<E>,
    source: Source,
    node: String,
    level: u16,
}

impl<E: Env> StepLog<E> {
    /// As much as srun asked for. Its lines come as errors of the first task here.
    pub(crate) fn of(order: &StepOrder, hub: &Hub<E>) -> Self {
        let first = order.tasks.first().and_then(|task| u16::try_from(*task).ok());
        let source = Source {
            stream: Stream::Stderr,
            gtaskid: first.unwrap_or(0),
            ltaskid: 0,
            buffered: false,
        };
        Self { hub: hub.clone(), source, node: order.node_name.clone(), level: order.log_level }
    }

    async fn say(&self, level: u16, text: &str) {
        if level > self.level {
            return;
        }
        let word = match level {
            DEBUG => "debug:  ",
            DEBUG2 => "debug2: ",
            _ => "",
        };
        let line = format!("slurmstepd-{}: {word}{text}\n", self.node);
        self.source.say(&self.hub, &line).await;
    }

    /// Tasks are about to be started.
    pub(crate) async fn begins(&self) {
        let own = LEVELS.get(usize::from(self.level)).unwrap_or(&"debug2");
        self.say(VERBOSE, &format!("debug levels are stderr='{own}'")).await;
    }

    /// Tasks were started: the process and the number of each.
    pub(crate) async fn started(&self, order: &StepOrder, pids: &[(u32, u32)]) {
        self.say(DEBUG, &format!("tasks begin in {}", order.work_dir)).await;
        if order.memory_mb > 0 {
            self.say(DEBUG2, &format!("the step may use {} MB", order.memory_mb)).await;
        }
        for ((pid, task), local) in pids.iter().zip(0..) {
            self.say(VERBOSE, &format!("task {task} runs as process {pid}")).await;
            if let Some(cpus) = order.cpus.get::<usize>(local).filter(|cpus| !cpus.is_empty()) {
                self.say(DEBUG2, &format!("task {task} has CPUs {cpus:?}")).await;
            }
        }
    }

    /// A task has ended.
    pub(crate) async fn ended(&self, task: u32, status: u32) {
        let text = match ExitStatus(status).0 & 0x7f {
            0 => format!("task {task} exited with exit code {}.", status >> 8 & 0xff),
            signal => format!("task {task} was ended by signal {signal}"),
        };
        self.say(VERBOSE, &text).await;
    }
}
