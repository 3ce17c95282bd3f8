//! Writes the step daemon's own messages to a task's standard error.

use flurm_rt::{Env, Output, Spawn};
use flurm_wire::io_channel::Stream;

use crate::spool::user_message;
use crate::stepd::io::hub::{Hub, Source};
use crate::stepd::task_programs::write_last;

/// A task's standard error, which goes to srun, a terminal or a file.
pub(crate) struct TaskStderr<'a, E: Env> {
    pub env: &'a E,
    pub hub: &'a Hub<E>,
    pub source: Source,
    pub task: &'a Spawn,
}

impl<E: Env> TaskStderr<'_, E> {
    /// Returns whether it goes to a file on this node.
    pub(crate) fn is_file(&self) -> bool {
        self.task.terminal.is_none() && self.task.stderr != Output::Pipe
    }

    /// Writes complete lines.
    pub(crate) async fn write(&self, lines: &str) {
        if self.is_file() {
            Box::pin(write_last(self.env, lines, self.task)).await;
        } else if self.task.terminal.is_some() {
            let source = Source { stream: Stream::Stdout, ..self.source };
            source.write_text(self.hub, &lines.replace('\n', "\r\n")).await;
        } else {
            self.source.write_text(self.hub, lines).await;
        }
    }

    /// Writes an error message.
    pub(crate) async fn error(&self, text: &str) {
        self.write(&user_message::error(self.env, text).await).await;
    }
}
