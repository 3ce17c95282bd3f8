//! Step daemon log messages sent to srun (srun(1), `--slurmd-debug`).

use flurm_node::step::StepOrder;
use flurm_rt::{Env, ExitStatus};
use flurm_wire::io_channel::Stream;

use crate::spool::user_message;
use crate::stepd::io::hub::{Hub, Source};

/// Names of the log levels that srun can request.
const LEVELS: [&str; 7] = ["quiet", "fatal", "error", "info", "verbose", "debug", "debug2"];
/// Level of task starts and exits.
const VERBOSE: u16 = 4;
/// Level of launch details.
const DEBUG: u16 = 5;
/// Level of resource limits.
const DEBUG2: u16 = 6;

/// Logger that writes to srun.
#[derive(Clone)]
pub(crate) struct StepLog<E: Env> {
    hub: Hub<E>,
    source: Source,
    env: E,
    level: u16,
}

impl<E: Env> StepLog<E> {
    /// Creates a logger at the requested level, on the first local task's stderr.
    pub(crate) fn of(env: &E, order: &StepOrder, hub: &Hub<E>) -> Self {
        let first = order.tasks.first().and_then(|task| u16::try_from(*task).ok());
        let source = Source {
            stream: Stream::Stderr,
            gtaskid: first.unwrap_or(0),
            ltaskid: 0,
            buffered: false,
        };
        Self { hub: hub.clone(), source, env: env.clone(), level: order.log_level }
    }

    async fn write_text(&self, level: u16, text: &str) {
        if level > self.level {
            return;
        }
        let word = match level {
            DEBUG => "debug:  ",
            DEBUG2 => "debug2: ",
            _ => "",
        };
        let line = user_message::line(&self.env, &format!("{word}{text}")).await;
        self.source.write_text(&self.hub, &line).await;
    }

    /// Logs the level and the number of local tasks before they start.
    pub(crate) async fn begins(&self, tasks: usize) {
        let own = LEVELS.get(usize::from(self.level)).unwrap_or(&"debug2");
        self.write_text(VERBOSE, &format!("debug levels are stderr='{own}'")).await;
        self.write_text(VERBOSE, &format!("starting {tasks} tasks")).await;
    }

    /// Logs the started tasks, given as (PID, task ID).
    pub(crate) async fn started(&self, order: &StepOrder, pids: &[(u32, u32)]) {
        self.write_text(DEBUG, &format!("tasks start in {}", order.work_dir)).await;
        if order.memory_mb > 0 {
            self.write_text(DEBUG2, &format!("step memory limit is {} MB", order.memory_mb)).await;
        }
        for ((pid, task), local) in pids.iter().zip(0..) {
            self.write_text(VERBOSE, &format!("task {task} runs as process {pid}")).await;
            if let Some(cpus) = order.cpus.get::<usize>(local).filter(|cpus| !cpus.is_empty()) {
                self.write_text(DEBUG2, &format!("task {task} has CPUs {cpus:?}")).await;
            }
        }
    }

    /// Logs a task's exit.
    pub(crate) async fn ended(&self, task: u32, status: u32) {
        let text = match ExitStatus(status).0 & 0x7f {
            0 => format!("task {task} exited with exit code {}.", status >> 8 & 0xff),
            signal => format!("task {task} was killed by signal {signal}"),
        };
        self.write_text(VERBOSE, &text).await;
    }
}
