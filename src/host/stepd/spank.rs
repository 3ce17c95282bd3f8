//! SPANK plugins in the remote context: around the tasks of a batch script or step.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_conf::PlugStack;
use flurm_node::launch::{SpankOrder, with_overrides};
use flurm_rt::{
    AsyncRuntime, Callback, CallbackOutcome, Env, Fs, Mutex as AsyncMutex, Pending, PluginContext,
    PluginFailure, PluginStack, Plugins, Proc, RemoteStep, Select2, User,
};

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::plugins::{enter_callback, leave_callback};
use crate::spool::{AttemptDir, RECORD_MAX};

/// Interval between checks whether the job of a running callback is being killed.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// The plugins of this step daemon. Without any, or before [`Spank::init`], it does nothing.
#[derive(Clone)]
pub(crate) struct Spank<E: Env>(Arc<Inner<E>>);

struct Inner<E: Env> {
    setup: Setup<E>,
    dir: AttemptDir,
    /// Held while plugin code runs.
    calling: <E::Rt as AsyncRuntime>::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_active: bool,
    has_failed: bool,
    /// The environment that the plugins were given.
    given: BTreeSet<String>,
    /// The entries that they have added or changed.
    set: Vec<String>,
    /// The entries that they have removed or changed.
    unset: BTreeSet<String>,
}

impl<E: Env> Spank<E> {
    pub(crate) fn new(setup: &Setup<E>, dir: &AttemptDir) -> Self {
        let (setup, dir) = (setup.clone(), dir.clone());
        Self(Arc::new(Inner { setup, dir, calling: AsyncMutex::new(()), state: Mutex::default() }))
    }

    /// Returns whether tasks must be started with [`Proc::spawn_task`].
    pub(crate) fn is_active(&self) -> bool {
        self.state().is_active
    }

    /// Returns whether a required plugin has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.state().has_failed
    }

    /// Returns whether the node daemon has ordered plugins.
    pub(crate) async fn is_ordered(&self) -> bool {
        !matches!(self.order().await, Ok(None))
    }

    /// Loads the plugins, and calls `init`, the option callbacks and `init_post_opt`. As in Slurm,
    /// the user sees their messages only if they fail.
    pub(crate) async fn init(
        &self,
        user: &User,
        argv: &[String],
        environment: &[String],
    ) -> CallbackOutcome {
        let SpankOrder { plugins, items, options } = match self.order().await {
            Ok(Some(order)) => order,
            Ok(None) => return CallbackOutcome::default(),
            Err(error) => return self.failed(error.to_string()).await,
        };
        self.state().given = environment.iter().cloned().collect();
        let (user, argv, environment) = (user.clone(), argv.to_vec(), environment.to_vec());
        let step = RemoteStep { items, options, user, argv, environment };
        let stack = PluginStack {
            plugins,
            dirs: PlugStack::plugin_dirs(&self.0.setup.conf()),
            slurm_conf: self.0.setup.conf_path().to_path_buf(),
            context: PluginContext::Remote(Box::new(step)),
        };
        let loaded = self.guarded(|plugins| plugins.load(stack)).await;
        if let Err(error) = loaded.and_then(|loaded| loaded.map_err(StepError::PluginLoad)) {
            return self.failed(error.to_string()).await;
        }
        self.state().is_active = true;
        for callback in [Callback::Init, Callback::InitPostOpt] {
            let outcome = self.call(callback).await;
            if outcome.failure.is_some() {
                self.state().is_active = false;
                return outcome;
            }
        }
        CallbackOutcome::default()
    }

    /// Calls `user_init`, and notes the changes to the environment so far.
    pub(crate) async fn user_init(&self, work_dir: &str) -> CallbackOutcome {
        let outcome = self.call(Callback::UserInit(work_dir.into())).await;
        if let Some(plugins) = self.plugins().filter(|_| self.is_active()) {
            let now: BTreeSet<String> = plugins.environment().await.into_iter().collect();
            let mut state = self.state();
            state.set = now.difference(&state.given).cloned().collect();
            state.unset = state.given.difference(&now).cloned().collect();
        }
        outcome
    }

    /// Applies the plugins' changes to a task's environment.
    pub(crate) fn edit(&self, mut environment: Vec<String>) -> Vec<String> {
        let state = self.state();
        if state.set.is_empty() && state.unset.is_empty() {
            return environment;
        }
        environment.retain(|entry| !state.unset.contains(entry));
        with_overrides(&environment, state.set.clone())
    }

    /// Calls a callback of all plugins.
    pub(crate) async fn call(&self, callback: Callback) -> CallbackOutcome {
        if !self.is_active() {
            return CallbackOutcome::default();
        }
        let called = Box::pin(self.guarded(|plugins| plugins.call(callback))).await;
        let outcome = match called {
            Ok(outcome) => outcome,
            Err(error) => self.failed(error.to_string()).await,
        };
        self.state().has_failed |= outcome.failure.is_some();
        outcome
    }

    /// Lets the tasks go on to `task_init` and exec.
    pub(crate) fn release_tasks(&self) {
        if let Some(plugins) = self.plugins().filter(|_| self.is_active()) {
            plugins.release_tasks();
        }
    }

    /// Returns the outcome of a failure that no plugin has reported.
    async fn failed(&self, text: String) -> CallbackOutcome {
        tracing::error!("{text}");
        self.state().has_failed = true;
        let messages = crate::spool::user_message::error(self.0.setup.env(), &text).await;
        CallbackOutcome { messages, failure: Some(PluginFailure { text, blames_job: false }) }
    }

    async fn order(&self) -> Result<Option<SpankOrder>, StepError> {
        if self.plugins().is_none() {
            return Ok(None);
        }
        match self.0.setup.env().fs().read(&self.0.dir.plugins(), RECORD_MAX).await {
            Ok(bytes) => SpankOrder::decode(&bytes).map(Some).map_err(StepError::Undecodable),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StepError::PluginList(error)),
        }
    }

    /// Runs plugin code, such that neither a crash nor a hang keeps the job from ending.
    async fn guarded<T: Send>(
        &self,
        start: impl FnOnce(&dyn Plugins) -> Pending<T> + Send,
    ) -> Result<T, StepError> {
        let Inner { setup, dir, calling, .. } = &*self.0;
        let plugins = self.plugins().ok_or(StepError::NoPlugins)?;
        let unrecorded = |error| StepError::RecordCallback(error);
        let _guard = calling.lock().await;
        enter_callback(setup.env(), dir).await.map_err(unrecorded)?;
        let killed = async {
            // The node daemon removes the launch record when it kills the step.
            while setup.env().fs().access(&dir.launch()).await.is_ok() {
                E::Rt::sleep(WATCH_PAUSE).await;
            }
            E::Rt::sleep(setup.conf().times.unkillable_step_timeout.duration()).await;
        };
        let ended = E::Rt::select2(start(plugins), Box::pin(killed)).await;
        let Select2::First(done) = ended else {
            self.state().is_active = false;
            return Err(StepError::PluginTimeout);
        };
        leave_callback(setup.env(), dir).await.map_err(unrecorded)?;
        Ok(done)
    }

    fn plugins(&self) -> Option<&dyn Plugins> {
        self.0.setup.env().proc().plugins()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}
