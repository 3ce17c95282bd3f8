//! A runtime for each [`Executor`].

use std::io;
use std::pin::Pin;

use flurm_rt::Executor;
use tokio::runtime::{Builder, Handle, Runtime};

type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A runtime with one worker and its own blocking pool.
struct Dedicated {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Dedicated {
    fn start(name: &str) -> io::Result<Self> {
        // On a current-thread runtime, file operations would run on the worker.
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).thread_name(name).enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for Dedicated {
    /// Does not wait for the threads, because the last owner may be a task.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The calling runtime as [`Executor::Main`], and dedicated ones for the others.
pub(crate) struct Executors {
    main: Handle,
    consensus: Dedicated,
    apply: Dedicated,
    snapshot: Dedicated,
}

impl Executors {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self {
            main: Handle::try_current().map_err(io::Error::other)?,
            consensus: Dedicated::start("raft")?,
            apply: Dedicated::start("raft-apply")?,
            snapshot: Dedicated::start("raft-snapshot")?,
        })
    }

    /// See [`flurm_rt::Env::run_on`].
    pub(crate) fn run<T: Send + 'static>(&self, executor: Executor, future: Task<T>) -> Task<T> {
        let handle = match executor {
            Executor::Main => &self.main,
            Executor::Consensus => &self.consensus.handle,
            Executor::Apply => &self.apply.handle,
            Executor::Snapshot => &self.snapshot.handle,
        };
        if Handle::try_current().is_ok_and(|current| current.id() == handle.id()) {
            return future;
        }
        let task = handle.spawn(future);
        Box::pin(async {
            match task.await.map_err(tokio::task::JoinError::try_into_panic) {
                Ok(output) => output,
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                // Its runtime has shut down, so the process is exiting.
                Err(Err(_)) => std::future::pending().await,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[tokio::test]
    async fn consensus_runs_while_every_other_executor_is_blocked() {
        let executors = Executors::start().unwrap();
        let (mut releases, mut blocked) = (Vec::new(), Vec::new());
        for executor in [Executor::Apply, Executor::Snapshot] {
            let (release, released) = mpsc::channel();
            releases.push(release);
            blocked.push(executors.run(executor, Box::pin(async move { released.recv() })));
        }
        let (tick, ticked) = mpsc::channel();
        let timer = async move {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            tick.send(std::thread::current().name().map(str::to_owned))
        };
        drop(executors.run(Executor::Consensus, Box::pin(timer)));
        assert_eq!(ticked.recv().unwrap().as_deref(), Some("raft"));
        for (release, task) in releases.into_iter().zip(blocked) {
            release.send(()).unwrap();
            task.await.unwrap();
        }
    }

    #[tokio::test]
    async fn work_returns_to_the_main_runtime() {
        let executors = Arc::new(Executors::start().unwrap());
        let inner = Arc::clone(&executors);
        let thread = Box::pin(async { std::thread::current().id() });
        let relay = Box::pin(async move { inner.run(Executor::Main, thread).await });
        assert_eq!(executors.run(Executor::Consensus, relay).await, std::thread::current().id());
    }
}
