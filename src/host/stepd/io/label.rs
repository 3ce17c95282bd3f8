//! Prefixes the lines of output files with the task ID (srun(1), `--label` with `--output`).
//!
//! Each file is written by a process of the task's user outside the step's container, so that it
//! can flush the last output after the container is killed.

use std::path::Path;

use flurm_node::step::{StepOrder, launch_flags, sendable};
use flurm_rt::{AsyncRuntime, Child, Env, Output, Proc, Spawn, SpawnError, SpawnStage, Standard};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::stepd::task_programs::copier;

/// Bytes read from a task at once.
const READ_BYTES: usize = 16 * 1024;

/// `PIPE_BUF`: a reader never sees part of a write of this size.
const ATOMIC_BYTES: usize = 4_096;

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;
type Join<E> = <<E as Env>::Rt as AsyncRuntime>::JoinHandle<()>;

/// The files of one task.
pub(crate) struct Labels<E: Env> {
    label: String,
    writers: Vec<(Standard, ChildOf<E>)>,
}

impl<E: Env> Labels<E> {
    /// With `--label`, redirects a task's output files through pipes before it starts.
    ///
    /// # Errors
    /// A file cannot be opened.
    pub(crate) async fn take(
        env: &E,
        order: &StepOrder,
        local_id: usize,
        task: &mut Spawn,
    ) -> Result<Self, SpawnError> {
        let width = order.ntasks.saturating_sub(1).to_string().len();
        let label = format!("{:width$}: ", order.global_task_id(order.tasks[local_id]));
        let mut all = Self { label, writers: Vec::new() };
        if order.flags & launch_flags::LABEL_IO == 0 {
            return Ok(all);
        }
        let like = Spawn { container: None, ..copier(task) };
        let streams = [
            (Standard::Output, SpawnStage::Stdout, &mut task.stdout),
            (Standard::Error, SpawnStage::Stderr, &mut task.stderr),
        ];
        for (which, at, stream) in streams {
            let written =
                matches!(stream, Output::File { path, .. } if path != Path::new("/dev/null"));
            if !written {
                continue;
            }
            let stdout = std::mem::replace(stream, Output::Pipe);
            let writer = env.proc().spawn(Spawn { stdout, ..like.clone() }).await;
            let writer = writer.map_err(|error| match error.stage {
                SpawnStage::Stdout => SpawnError { stage: at, ..error },
                _ => error,
            });
            all.writers.push((which, writer?));
        }
        Ok(all)
    }

    /// Copies the task's output with labels until end of file.
    pub(crate) fn follow(self, task: &mut ChildOf<E>) -> Vec<Join<E>> {
        let mut all = Vec::new();
        for (which, mut writer) in self.writers {
            let (from, to) = (task.take_pipe(which), writer.take_pipe(Standard::Input));
            let (Some(mut from), Some(mut to)) = (from, to) else { continue };
            let label = self.label.clone();
            all.push(E::Rt::spawn(async move {
                let (mut pending, mut starts, mut open) = (Vec::new(), true, true);
                while open {
                    pending.reserve(READ_BYTES);
                    open = matches!(from.read_buf(&mut pending).await, Ok(1..));
                    // Slurm terminates an incomplete last line.
                    if !open && (!starts || !pending.is_empty()) {
                        pending.push(b'\n');
                    }
                    let ready = sendable(true, &pending, READ_BYTES);
                    let text = labelled(&pending[..ready], &label, &mut starts);
                    pending.drain(..ready);
                    if let Err(error) = write_lines(&mut to, &text).await {
                        tracing::warn!("could not write labelled task output: {error}");
                        break;
                    }
                }
                drop(to);
                if let Err(error) = writer.wait().await {
                    tracing::warn!("could not wait for the writer of labelled output: {error}");
                }
            }));
        }
        all
    }
}

/// Writes whole lines atomically where they fit, so that tasks that share a file do not mix theirs.
async fn write_lines(to: &mut (impl AsyncWrite + Unpin), mut text: &[u8]) -> std::io::Result<()> {
    while !text.is_empty() {
        let most = &text[..text.len().min(ATOMIC_BYTES)];
        let length = most.iter().rposition(|byte| *byte == b'\n').map_or(most.len(), |at| at + 1);
        to.write_all(&text[..length]).await?;
        text = &text[length..];
    }
    Ok(())
}

/// Prefixes each line with `label`. `starts` tracks whether the next byte begins a line.
fn labelled(bytes: &[u8], label: &str, starts: &mut bool) -> Vec<u8> {
    let mut text = Vec::with_capacity(bytes.len() + label.len());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        if *starts {
            text.extend_from_slice(label.as_bytes());
        }
        text.extend_from_slice(line);
        *starts = line.ends_with(b"\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_has_one_label_however_it_is_cut() {
        let whole = b"one\n\ntwo\nend";
        for cut in 0..whole.len() {
            let mut starts = true;
            let mut text = labelled(&whole[..cut], " 7: ", &mut starts);
            text.extend(labelled(&whole[cut..], " 7: ", &mut starts));
            assert_eq!(text, b" 7: one\n 7: \n 7: two\n 7: end", "{cut}");
        }
    }
}
