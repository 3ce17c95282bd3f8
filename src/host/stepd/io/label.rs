//! Output files whose lines say which task wrote them (srun(1), `--label` with `--output`).
//!
//! A process of the task's user writes each file, outside of the step's container: it still has to write
//! what the task wrote last when that is emptied.

use std::path::Path;

use flurm_node::step::{StepOrder, launch_flags};
use flurm_rt::{AsyncRuntime, Child, Env, Output, Proc, Spawn, SpawnError, SpawnStage, Standard};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::stepd::task_programs::copier;

/// Bytes read from a task at once.
const READ_BYTES: usize = 16 * 1024;

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;
type Join<E> = <<E as Env>::Rt as AsyncRuntime>::JoinHandle<()>;

/// The files of one task.
pub(crate) struct Labels<E: Env> {
    label: String,
    writers: Vec<(Standard, ChildOf<E>)>,
}

impl<E: Env> Labels<E> {
    /// Takes the files of a task that is about to start, if its lines are to be labelled.
    ///
    /// # Errors
    /// A file that cannot be opened.
    pub(crate) async fn take(
        env: &E,
        order: &StepOrder,
        local_id: usize,
        task: &mut Spawn,
    ) -> Result<Self, SpawnError> {
        let width = order.ntasks.saturating_sub(1).to_string().len();
        let label = format!("{:width$}: ", order.tasks[local_id]);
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

    /// Labels what the task writes from now on, until it writes no more.
    pub(crate) fn follow(self, task: &mut ChildOf<E>) -> Vec<Join<E>> {
        let mut all = Vec::new();
        for (which, mut writer) in self.writers {
            let (from, to) = (task.take_pipe(which), writer.take_pipe(Standard::Input));
            let (Some(mut from), Some(mut to)) = (from, to) else { continue };
            let label = self.label.clone();
            all.push(E::Rt::spawn(async move {
                let (mut bytes, mut starts) = (vec![0; READ_BYTES], true);
                while let Ok(count @ 1..) = from.read(&mut bytes).await {
                    let text = labelled(&bytes[..count], &label, &mut starts);
                    if let Err(error) = to.write_all(&text).await {
                        tracing::warn!("output of a task is lost: {error}");
                        break;
                    }
                }
                // Slurm ends a line that the task has left open.
                if !starts {
                    let _ = to.write_all(b"\n").await;
                }
                drop(to);
                if let Err(error) = writer.wait().await {
                    tracing::warn!("output of a task may be lost: {error}");
                }
            }));
        }
        all
    }
}

/// Puts the label before each line. `starts` says whether a line begins there.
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
