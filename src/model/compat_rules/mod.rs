//! The rules of cluster versions before 26.

use crate::{
    Annotation, CLUSTER_VERSION_FABRIC, CLUSTER_VERSION_LEASES, CLUSTER_VERSION_LIMITS, Cluster,
    Extension,
};

/// Whether `apply` writes an annotation.
pub(crate) fn stores(cluster: &Cluster, kind: Annotation) -> bool {
    let is_of_leases = kind == Annotation::PreviousNodes;
    cluster.version() >= if is_of_leases { CLUSTER_VERSION_LEASES } else { CLUSTER_VERSION_LIMITS }
}

/// Whether `apply` heeds an extension. Older replicas store it unread.
pub(crate) fn applies(cluster: &Cluster, kind: Extension) -> bool {
    use Extension::{ExpeditedRequeueMax, JobLease, ReplacementWait};
    let is_of_leases = matches!(kind, JobLease | ReplacementWait | ExpeditedRequeueMax);
    cluster.version() >= if is_of_leases { CLUSTER_VERSION_LEASES } else { CLUSTER_VERSION_FABRIC }
}
