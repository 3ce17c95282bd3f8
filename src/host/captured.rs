//! The output of a program whose background processes may keep its pipe open.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Child, Env, Standard};
use tokio::io::AsyncReadExt;

use crate::notify::Notify;
use crate::task::detach;

/// How much of a failed program's output is logged.
pub(crate) const LOGGED_BYTES_MAX: usize = 4 << 10;
/// How long the end of the output may take after the program has exited.
const END_WAIT: Duration = Duration::from_millis(200);

/// The last bytes of one stream. It is read until its end, so that no writer blocks or gets SIGPIPE.
#[derive(Clone, Default)]
pub(crate) struct Captured(Arc<(Mutex<Vec<u8>>, Notify)>);

impl Captured {
    /// Reads a pipe of `child` in the background.
    pub(crate) fn start<E: Env>(child: &mut impl Child, which: Standard, bytes_max: usize) -> Self {
        let (captured, pipe) = (Self::default(), child.take_pipe(which));
        let shared = captured.0.clone();
        detach::<E>(async move {
            let (mut pipe, mut buffer) = (pipe, vec![0; LOGGED_BYTES_MAX]);
            while let Some(pipe) = &mut pipe
                && let Ok(count @ 1..) = pipe.read(&mut buffer).await
            {
                let mut kept = shared.0.lock();
                kept.extend_from_slice(&buffer[..count]);
                let excess = kept.len().saturating_sub(bytes_max);
                kept.drain(..excess);
            }
            shared.1.notify();
        });
        captured
    }

    /// Returns the output of a program that has exited.
    pub(crate) async fn text<E: Env>(self) -> String {
        // A timeout means that a background process has the pipe.
        let _ = E::Rt::timeout(END_WAIT, Box::pin(self.0.1.notified())).await;
        flurm_base::text::from_bytes(&self.0.0.lock())
    }

    /// Logs the output of a program that has failed, as one line.
    pub(crate) async fn log<E: Env>(self, program: &str) {
        let text = self.text::<E>().await;
        if !text.trim().is_empty() {
            tracing::error!("output of {program}: {:?}", text.trim());
        }
    }
}
