//! Hosts SPANK plugins: the binary interface of Slurm's `spank.h`, as spank(8) documents it.
//!
//! Callbacks run on the spawner thread. As in slurmstepd, tasks therefore inherit the plugins'
//! memory and whatever the callbacks change, such as namespaces, keyrings and limits. The functions
//! that plugins call are exported by the executable; see the build script of `flurm-bin`.

mod api;
mod calls;
mod items;
mod load;
mod log;
mod options;
mod state;
mod strings;
mod task;
mod task_exec;

use flurm_base::BoxError;
use flurm_rt::{
    Callback, CallbackOutcome, JobScripts, Pending, PluginFailure, PluginStack, Plugins,
};

pub(crate) use self::task::Task;
use crate::spawner;

/// The plugins of this process.
pub(crate) struct Spank;

impl Plugins for Spank {
    fn load(&self, stack: PluginStack) -> Pending<Result<JobScripts, BoxError>> {
        Box::pin(async move { Ok(spawner::run(move || load::stack(stack)).await??) })
    }

    fn call(&self, callback: Callback) -> Pending<CallbackOutcome> {
        Box::pin(async move {
            let called = spawner::run(move || calls::run(&callback)).await;
            called.unwrap_or_else(|error| CallbackOutcome {
                messages: String::new(),
                failure: Some(PluginFailure { text: error.to_string(), blames_job: false }),
            })
        })
    }

    fn environment(&self) -> Pending<Vec<String>> {
        let read = || state::lock().environment.texts();
        Box::pin(async move { spawner::run(read).await.unwrap_or_default() })
    }

    fn release_tasks(&self) {
        task::release();
    }
}
