//! Serves the requests of `flurm upgrade` (see [`crate::admin`]).

use std::sync::Arc;

use flurm_base::Time;
use flurm_rt::Env;
use flurm_wire::Frame;

use crate::Notify;
use crate::admin::{self, Executable, Json, Request, json};
use crate::auth::{Auth, Unverified, Verified};

/// The process of a `flurmdbd`.
#[derive(Clone)]
pub(crate) struct Process {
    pub(super) executable: Arc<dyn Executable>,
    pub(super) started: Time,
    /// Notified to stop, for a reload.
    pub(super) ending: Notify,
}

impl Process {
    pub(crate) async fn answer<E: Env>(
        &self,
        auth: &Auth<E>,
        request: Result<(Frame<'_>, Verified), Unverified>,
    ) -> Json {
        let (frame, verified) = request.map_err(|refused| refused.text)?;
        match admin::parse(auth, &frame, &verified).map_err(|error| error.to_string())? {
            // It listens only once its database is open.
            Request::Daemon => json(admin::describe(&*self.executable, self.started, true)),
            Request::Reload { cluster_version } => {
                let build = admin::check_installed(&*self.executable, cluster_version).await;
                let build = build.map_err(|error| error.to_string())?;
                self.executable.prepare_exec().map_err(|error| error.to_string())?;
                self.ending.notify();
                json(build)
            }
            _ => Err("this is an accounting daemon".to_owned()),
        }
    }
}
