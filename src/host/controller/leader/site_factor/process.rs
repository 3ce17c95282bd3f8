//! A `flurmlua` process that has one version of the site factor script loaded.

use std::time::Duration;

use flurm_base::{JobId, codec};
use flurm_ctld::{FactorBatch, FactorEvent, FactorScript};
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::state::Controller;
use crate::controller::state::script::ScriptError;
use crate::controller::state::script::{self, Running};

/// Time limit for starting the process and running the script's top level.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for one job.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Process<E: Env> {
    running: Running<E>,
    container: String,
}

/// The outcome of a batch. Jobs that it does not mention have had no call.
#[derive(Default)]
pub(super) struct Results {
    /// The factor of each job, `nil`, or the cause of a failure.
    pub(super) returned: Vec<(JobId, Result<Option<i32>, String>)>,
    /// Why the process is unusable, and the job on which it hung or died.
    pub(super) fatal: Option<(Option<JobId>, String)>,
}

impl<E: Env> Process<E> {
    /// Starts a process in the container `name` and loads `text`.
    ///
    /// # Errors
    /// The script does not load.
    pub(super) async fn start(
        controller: &Controller<E>,
        name: &str,
        text: &str,
    ) -> Result<Self, ScriptError> {
        let conf = controller.setup().conf();
        let request = codec::encode(&FactorScript {
            text: text.to_owned(),
            parameters: conf.text("PrioritySiteFactorParameters").to_owned(),
            cluster: conf.cluster_name.clone(),
            now: controller.env().clock().wall(),
        });
        let container = controller.container_name(name);
        let loaded = async {
            let running = script::spawn(controller, &container, &["--site-factor"]).await?;
            let mut process = Self { running, container: container.clone() };
            process.send(&request, LOAD_TIMEOUT).await?;
            process.receive(LOAD_TIMEOUT).await.map(|_| process)
        };
        let loaded = loaded.await;
        if loaded.is_err() {
            script::kill(controller, &container).await;
        }
        loaded
    }

    /// Calls the script for the jobs of a batch, or for as many as it gets to.
    pub(super) async fn call(&mut self, batch: &FactorBatch) -> Results {
        let mut results = Results::default();
        if let Err(cause) = self.send(&codec::encode(batch), CALL_TIMEOUT).await {
            results.fatal = Some((None, cause.to_string()));
        }
        let mut jobs = batch.jobs.iter().map(|(id, _)| *id);
        while results.fatal.is_none() {
            match (self.receive(CALL_TIMEOUT).await, jobs.next()) {
                (Ok(None), _) => break,
                (Ok(Some(result)), Some(id)) => results.returned.push((id, result)),
                (Ok(Some(_)), None) => results.fatal = Some((None, "too many results".into())),
                (Err(cause), id) => results.fatal = Some((id, cause.to_string())),
            }
        }
        results
    }

    /// Kills the process and whatever the script has started.
    pub(super) async fn stop(self, controller: &Controller<E>) {
        script::kill(controller, &self.container).await;
    }

    async fn send(&mut self, bytes: &[u8], limit: Duration) -> Result<(), ScriptError> {
        let sent = async {
            script::write(&mut self.running.input, bytes).await.map_err(ScriptError::Ended)
        };
        E::Rt::timeout(limit, Box::pin(sent))
            .await
            .unwrap_or(Err(ScriptError::Timeout(limit.as_secs())))
    }

    /// Waits for the next job's result; `None` when the process is ready for a batch.
    async fn receive(
        &mut self,
        limit: Duration,
    ) -> Result<Option<Result<Option<i32>, String>>, ScriptError> {
        let received = async {
            loop {
                let bytes =
                    script::read(&mut self.running.output).await.map_err(ScriptError::Ended)?;
                match codec::decode(&bytes).map_err(ScriptError::Undecodable)? {
                    FactorEvent::Ready => return Ok(None),
                    FactorEvent::Returned(result) => return Ok(Some(result)),
                    FactorEvent::Stopped(cause) => return Err(ScriptError::Failed(cause)),
                    FactorEvent::Log(level, text) => script::log(level, &text),
                }
            }
        };
        E::Rt::timeout(limit, Box::pin(received))
            .await
            .unwrap_or(Err(ScriptError::Timeout(limit.as_secs())))
    }
}
