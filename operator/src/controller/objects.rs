//! Server-side apply of a cluster's manifests.

use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::{Api, ResourceExt};

use super::report::admitted;
use super::{Context, Error, ignore_missing};
use crate::names;
use crate::render::Manifest;
use crate::validate::Invalid;

fn api(context: &Context, manifest: &Manifest) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk(manifest.kind.group(), "v1", &format!("{:?}", manifest.kind));
    let resource = ApiResource::from_gvk(&kind);
    Api::namespaced_with(context.client.clone(), &context.settings.namespace, &resource)
}

fn params() -> PatchParams {
    PatchParams::apply(names::OPERATOR).force()
}

/// Whether the object exists, and then whether it belongs to `cluster`.
async fn is_own(context: &Context, cluster: &str, it: &Manifest) -> Result<Option<bool>, Error> {
    let existing = api(context, it).get_metadata_opt(&it.name).await?;
    Ok(existing.map(|object| object.labels().get(names::CLUSTER).is_some_and(|own| own == cluster)))
}

/// Checks that the API server would accept every object, and that none has another owner.
pub(super) async fn dry_run(
    context: &Context,
    cluster: &str,
    manifests: &[Manifest],
) -> Result<Result<(), Invalid>, Error> {
    for manifest in manifests {
        let Manifest { kind, name, object: Some(object) } = manifest else { continue };
        if is_own(context, cluster, manifest).await? == Some(false) {
            let message = format!("{kind:?} {name} exists, and does not belong to this cluster");
            return Ok(Err(Invalid { reason: "NameConflict", message }));
        }
        let (api, patch) = (api(context, manifest), Patch::Apply(object));
        if let Err(invalid) = admitted(api.patch(name, &params().dry_run(), &patch).await)? {
            return Ok(Err(invalid));
        }
    }
    Ok(Ok(()))
}

/// Applies the manifests in order, and deletes the cluster's objects that are no longer wanted.
pub(super) async fn apply(
    context: &Context,
    cluster: &str,
    manifests: &[Manifest],
) -> Result<(), Error> {
    for manifest in manifests {
        let (api, name) = (api(context, manifest), &manifest.name);
        if let Some(object) = &manifest.object {
            api.patch_metadata(name, &params(), &Patch::Apply(object)).await?;
        } else if is_own(context, cluster, manifest).await? == Some(true) {
            ignore_missing(api.delete(name, &DeleteParams::background()).await)?;
        }
    }
    Ok(())
}
