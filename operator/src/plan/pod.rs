//! The state of a pod according to Kubernetes' records.

use k8s_openapi::api::core::v1::{ContainerStatus, Node, Pod, Toleration};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::node_set::{self, Phase};
use crate::names;

/// An administrator's statement that the machine is switched off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// Whether the pod's `Ready` condition is true.
pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Whether the kubelet has reported the pod's end, or its machine is declared off.
///
/// The phase alone is no evidence: the pod garbage collector fails the pods of a Node object that
/// has been deleted, although the machine may run on.
fn is_terminated(pod: &Pod, node: Option<&Node>) -> bool {
    let mut taints =
        node.iter().flat_map(|node| &node.spec).flat_map(|it| it.taints.iter().flatten());
    if pod.metadata.deletion_timestamp.is_some() && taints.any(|it| it.key == OUT_OF_SERVICE) {
        return true;
    }
    let Some(status) = &pod.status else { return false };
    let containers = status.container_statuses.as_deref().unwrap_or_default();
    let has_exited =
        |it: &ContainerStatus| it.state.as_ref().is_some_and(|state| state.terminated.is_some());
    let have_exited = !containers.is_empty() && containers.iter().all(has_exited);
    // A kubelet fails a pod that it rejects, or whose container never started, without an exit.
    matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"))
        && (have_exited || !is_collected(pod))
}

/// Whether the pod garbage collector has failed it.
fn is_collected(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|it| it.reason.as_deref() == Some("DeletionByPodGC"))
}

fn tolerates_cordon(toleration: &Toleration) -> bool {
    matches!(toleration.key.as_deref(), None | Some("" | UNSCHEDULABLE))
        && matches!(toleration.effect.as_deref(), None | Some("" | "NoSchedule"))
}

/// Describes a worker's pod, which is bound to `node`.
pub fn worker(pod: &Pod, node: Option<&Node>, digest: &str, now: Timestamp) -> node_set::Pod {
    let spec = pod.spec.as_ref();
    let phase = match spec.and_then(|spec| spec.node_name.as_ref()) {
        None => Phase::Unscheduled,
        Some(_) if is_terminated(pod, node) => Phase::Terminated,
        // No kubelet will report its end, and no Node is left to taint.
        Some(_) if node.is_none() && is_collected(pod) => Phase::Unscheduled,
        Some(_) if is_ready(pod) => Phase::Ready,
        Some(_) => Phase::Starting,
    };
    let mut tolerations = spec.into_iter().flat_map(|spec| spec.tolerations.iter().flatten());
    node_set::Pod {
        phase,
        is_current: pod.annotations().get(names::DIGEST).is_some_and(|own| own == digest),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
        is_cordoned: node.and_then(|node| node.spec.as_ref()?.unschedulable) == Some(true),
        tolerates_cordon: tolerations.any(tolerates_cordon),
        age: pod.creation_timestamp().map_or(0, |time| now.as_second() - time.0.as_second()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn phase(status: Value, taint: Option<&str>) -> Phase {
        let pod = json!({
            "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" },
            "spec": { "nodeName": "k1", "containers": [] },
            "status": status,
        });
        let node = taint.map(|key| {
            let taints = json!([{ "key": key, "effect": "NoExecute" }]);
            serde_json::from_value(json!({ "spec": { "taints": taints } })).unwrap()
        });
        worker(&serde_json::from_value(pod).unwrap(), node.as_ref(), "", Timestamp::UNIX_EPOCH)
            .phase
    }

    fn status(phase: &str, state: Value, reason: &str) -> Value {
        json!({
            "phase": phase,
            "conditions": [{ "type": "DisruptionTarget", "status": "True", "reason": reason }],
            "containerStatuses": [{
                "name": "worker", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": state,
            }],
        })
    }

    #[test]
    fn the_kubelets_report_confirms_termination() {
        let exited = json!({ "terminated": { "exitCode": 137 } });
        assert_eq!(phase(status("Failed", exited.clone(), ""), None), Phase::Terminated);
        assert_eq!(phase(status("Failed", exited, "DeletionByPodGC"), None), Phase::Terminated);
        let rejected = json!({ "phase": "Failed", "reason": "OutOfcpu" });
        assert_eq!(phase(rejected, None), Phase::Terminated);
    }

    #[test]
    fn a_deleted_pod_on_a_lost_machine_may_still_run() {
        let running = || json!({ "running": {} });
        let unreachable = Some("node.kubernetes.io/unreachable");
        assert_eq!(phase(status("Running", running(), ""), unreachable), Phase::Starting);
        let collected = || status("Failed", running(), "DeletionByPodGC");
        assert_eq!(phase(collected(), unreachable), Phase::Starting);
        assert_eq!(phase(collected(), None), Phase::Unscheduled, "released, but not fenced");
        let off = Some(OUT_OF_SERVICE);
        assert_eq!(phase(status("Running", running(), ""), off), Phase::Terminated);
    }
}
