//! Status conditions and events.

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::{Event, EventType};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Context, Error, ignore_missing};
use crate::api::{ConditionStatus, Conditions, PROGRESSING, READY, VALID};
use crate::plan::Progress;
use crate::validate::Invalid;

/// The limit of an event's note.
const NOTE_BYTES_MAX: usize = 1024;

/// The result of a reconciliation.
pub(super) struct Outcome {
    pub(super) valid: Result<(), Invalid>,
    /// Whether the resource is ready, with the reason and message.
    pub(super) ready: (bool, &'static str, String),
    pub(super) progress: Option<Progress>,
}

impl Context {
    /// Records an event. A failure is only logged, since events are informational.
    pub(super) async fn event<K: Resource<DynamicType = ()>>(
        &self,
        resource: &K,
        type_: EventType,
        reason: &str,
        note: &str,
    ) {
        tracing::info!(kind = %K::kind(&()), name = resource.name_any(), reason, note);
        let note = note[..note.floor_char_boundary(NOTE_BYTES_MAX)].to_owned();
        // The recorder merges events that differ only in their note, so that is part of the action.
        let action = format!("{reason}-{}", &crate::render::digest(&note)[..8]);
        let event =
            Event { type_, reason: reason.into(), note: Some(note), action, secondary: None };
        if let Err(error) = self.events.publish(&event, &resource.object_ref(&())).await {
            tracing::warn!("could not record an event: {error}");
        }
    }

    /// Updates `conditions`, and records an event for a new problem.
    pub(super) async fn conclude<K: Resource<DynamicType = ()>>(
        &self,
        resource: &K,
        conditions: &mut Conditions,
        outcome: &Outcome,
    ) {
        let before = conditions.clone();
        let at = (resource.meta().generation.unwrap_or(0), Timestamp::now());
        let (is_ready, reason, message) = &outcome.ready;
        conditions.set(READY, *is_ready, (reason, message), at);
        match &outcome.valid {
            Ok(()) => conditions.set(VALID, true, ("Accepted", ""), at),
            Err(invalid) => conditions.set(VALID, false, (invalid.reason, &invalid.message), at),
        }
        match (&outcome.valid, &outcome.progress) {
            (Err(_), _) => conditions.set(PROGRESSING, false, ("Invalid", "see Valid"), at),
            (_, Some(it)) => conditions.set(PROGRESSING, true, (it.reason, &it.message), at),
            (_, None) => conditions.set(PROGRESSING, false, ("Reconciled", ""), at),
        }
        for condition in &conditions.0 {
            let old = before.get(&condition.kind);
            let is_false = condition.status == ConditionStatus::False;
            let is_problem = match condition.kind.as_str() {
                VALID => is_false && old != Some(condition),
                READY => is_false && old.is_some_and(|old| old.status == ConditionStatus::True),
                _ => condition.reason == "Failed" && old != Some(condition),
            };
            if is_problem {
                self.event(resource, EventType::Warning, &condition.reason, &condition.message)
                    .await;
            }
        }
    }

    /// Writes a status that has changed.
    pub(super) async fn save<K, S>(&self, resource: &K, old: &S, new: &S) -> Result<(), Error>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + DeserializeOwned,
        S: Serialize + PartialEq,
    {
        if old == new {
            return Ok(());
        }
        let patch = Patch::Merge(json!({ "metadata": { "uid": resource.uid() }, "status": new }));
        let (api, params) = (self.api::<K>(), PatchParams::default());
        ignore_missing(api.patch_status(&resource.name_any(), &params, &patch).await)
    }
}

/// The progress of a resource whose last action has failed. It is tried again.
pub(super) fn failed(error: &Error) -> Progress {
    Progress { reason: "Failed", message: error.to_string() }
}

/// Separates the API server's rejection of an object from its other failures.
pub(super) fn admitted<T>(result: kube::Result<T>) -> Result<Result<(), Invalid>, Error> {
    match result {
        Err(kube::Error::Api(status))
            if matches!(status.code, 400 | 422)
                || status.message.contains("violates PodSecurity") =>
        {
            Ok(Err(Invalid { reason: "Rejected", message: status.message }))
        }
        result => Ok(Ok(result.map(drop)?)),
    }
}
