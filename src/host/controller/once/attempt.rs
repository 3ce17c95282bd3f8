//! One try of a leader to answer a request.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use flurm_base::sync::Mutex;
use flurm_model::{Command, Receipt, Reply, RequestId};
use flurm_rt::{Clock, Env};

use super::Plan;
use crate::controller::peers::Forwarded;
use crate::controller::replica::isolate;
use crate::controller::state::{Controller, ProposeFailure, Urgency};

/// The requests that have an [`Attempt`] on this controller.
pub(crate) type InFlight = Mutex<BTreeSet<RequestId>>;

/// Commits the commands of a request under its key. Without a key, it commits them as they are.
pub(crate) struct Attempt<'a, E: Env> {
    controller: &'a Controller<E>,
    request: Option<RequestId>,
    earlier: Option<Arc<Receipt>>,
    /// The result of [`Self::open`].
    opened: OnceLock<Result<(), ProposeFailure>>,
}

impl<'a, E: Env> Attempt<'a, E> {
    /// For work that needs no receipt.
    pub(crate) fn unkeyed(controller: &'a Controller<E>) -> Self {
        Self { controller, request: None, earlier: None, opened: OnceLock::new() }
    }

    /// Begins an attempt on a leader that has applied the entries of earlier terms.
    ///
    /// # Errors
    /// An earlier attempt is still in progress. This one might refuse what that one commits.
    pub(crate) fn begin(
        controller: &'a Controller<E>,
        sender: &Forwarded,
    ) -> Result<Self, ProposeFailure> {
        let mut attempt = Self::unkeyed(controller);
        if let Some(key) = sender.key() {
            let request = RequestId::new(sender.uid, key);
            if !controller.local().in_flight.lock().insert(request) {
                return Err(ProposeFailure::Unknown);
            }
            attempt.request = Some(request);
            attempt.earlier = attempt.receipt();
        }
        Ok(attempt)
    }

    pub(crate) fn controller(&self) -> &'a Controller<E> {
        self.controller
    }

    /// The receipt that earlier attempts have left.
    pub(crate) fn earlier(&self) -> Option<&Receipt> {
        self.earlier.as_deref()
    }

    /// The reply that an earlier attempt got for a command.
    pub(crate) fn earlier_reply(&self, index: u32) -> Option<&Reply> {
        self.earlier()?.reply(index)
    }

    fn receipt(&self) -> Option<Arc<Receipt>> {
        let request = self.request?;
        self.controller.locked().cluster().receipt(request).cloned()
    }

    /// Commits the plan, together with command 0 if that is given.
    pub(crate) async fn open(
        &self,
        plan: &Plan<'_>,
        command: Option<&Command>,
    ) -> Result<Reply, ProposeFailure> {
        self.open_with(plan, command, Urgency::Prompt).await
    }

    /// Like [`Self::open`], for an entry that may be deferrable.
    pub(crate) async fn open_with(
        &self,
        plan: &Plan<'_>,
        command: Option<&Command>,
        urgency: Urgency,
    ) -> Result<Reply, ProposeFailure> {
        let controller = self.controller;
        let result = match (self.request, command) {
            (None, None) => Ok(Reply::Done),
            (None, Some(command)) => controller.propose(command).await,
            (Some(request), _) => {
                let version = controller.locked().cluster().version();
                let at = controller.env().clock().wall();
                let opening = request.opening(at, plan.encode(version), command.cloned());
                match isolate::propose(controller, &opening, urgency).await {
                    // An abandoned attempt had its entry in flight. The next one follows its plan.
                    Ok(Reply::Repeated) => Err(ProposeFailure::Unknown),
                    other => other,
                }
            }
        };
        self.opened.get_or_init(|| result.as_ref().map(drop).map_err(|failure| *failure));
        result
    }

    /// Wraps a command that follows the opening entry.
    pub(crate) fn part(&self, index: u32, command: Command) -> Command {
        match self.request {
            Some(request) => request.part(self.controller.env().clock().wall(), index, command),
            None => command,
        }
    }

    /// Replaces a result that would misinform the client with a failure that causes a retry.
    pub(crate) fn finish<T>(self, result: Result<T, ProposeFailure>) -> Result<T, ProposeFailure> {
        use ProposeFailure::{Busy, NotLeader, Unknown};
        if self.request.is_none() {
            return result;
        }
        let opened = self.opened.get().copied();
        let is_own = self.earlier.is_some() || opened == Some(Ok(()));
        match (result, opened) {
            // Some commands may have committed, so the client must not send a new request.
            (Err(NotLeader | Busy), _) if is_own => Err(Unknown),
            // The entry of an abandoned attempt has committed since this one began.
            _ if !is_own && self.receipt().is_some() => Err(Unknown),
            (_, Some(Err(lost @ (NotLeader | Unknown)))) => Err(lost),
            (result, _) => result,
        }
    }
}

impl<E: Env> Drop for Attempt<'_, E> {
    fn drop(&mut self) {
        if let Some(request) = self.request {
            self.controller.local().in_flight.lock().remove(&request);
        }
    }
}
