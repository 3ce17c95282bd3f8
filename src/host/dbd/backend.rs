//! The interface between the protocol server and the daemon that runs it.

use std::sync::Arc;

use flurm_base::Time;
use flurm_conf::DbdConf;
use flurm_dbd::journal::Batch;
use flurm_dbd::replication::Cursor;
use flurm_dbd::write::{Outcome, Write};
use flurm_dbd::{Caller, Refusal, Settings};
use flurm_rt::Env;
use flurm_wire::DbdMessage;

use super::Store;
use super::daemon::Process;
use crate::auth::Auth;
use crate::http::{Request, Response};
use crate::metrics::RpcMetrics;

/// The configuration of a server. A reload replaces it.
pub(crate) struct ServerConf {
    /// slurmdbd.conf.
    pub(crate) file: Arc<DbdConf>,
    pub(crate) settings: Settings,
    /// When the daemon started.
    pub(crate) started: Time,
}

/// A daemon that serves the slurmdbd protocol. Clones share it.
pub(crate) trait Backend<E: Env>: Clone + Send + Sync + 'static {
    fn env(&self) -> &E;

    fn auth(&self) -> Arc<Auth<E>>;

    fn conf(&self) -> Arc<ServerConf>;

    fn rpc_metrics(&self) -> &RpcMetrics;

    /// Answers an HTTP request to a daemon whose only port this is.
    fn route(&self, _: &Process, _: Request) -> impl Future<Output = Response> + Send {
        async { Response::not_found() }
    }

    /// Returns the store once it includes every acknowledged write.
    fn store(&self) -> impl Future<Output = Result<Store, Refusal>> + Send;

    /// Makes a write durable, and puts its changes to the catalog in force. The server has
    /// authorized it.
    fn write(&self, write: Write) -> impl Future<Output = Outcome> + Send;

    /// Like [`Self::write`], for a controller, which takes no update while it awaits the reply.
    fn write_for_controller(&self, write: Write) -> impl Future<Output = Outcome> + Send {
        self.write(write)
    }

    /// The newest rules that every store can apply.
    fn rules(&self) -> flurm_dbd::Rules {
        flurm_dbd::Rules::Corrected
    }

    /// Refuses a query or change that this daemon does not serve.
    fn admit(&self, _request: &DbdMessage) -> Result<(), Refusal> {
        Ok(())
    }

    /// Applies outbox entries of a FLURM controller exactly once, and returns the store's cursor.
    fn deliver(
        &self,
        cluster: &str,
        batch: Batch,
    ) -> impl Future<Output = Result<Cursor, Refusal>> + Send;

    /// Carries out `sacctmgr reconfigure`.
    fn reconfigure(&self) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Begins `sacctmgr shutdown`; the reply must still get out.
    fn shut_down(&self) -> Result<(), Refusal>;

    /// Completes the reply to a query.
    fn amend(&self, _caller: &Caller, _reply: &mut DbdMessage) {}
}
