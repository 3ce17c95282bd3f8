//! The Secret with the cluster's `auth/slurm` key.

use std::io::Read;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::{Context, Error};
use crate::api::FlurmCluster;
use crate::names::KEY_FILE;
use crate::render;

const KEY_BYTES: usize = 1024;

pub(super) fn name(context: &Context, cluster: &FlurmCluster) -> String {
    context.names(&cluster.name_any()).key_secret(cluster.spec.key_secret.as_deref())
}

pub(super) async fn get(
    context: &Context,
    cluster: &FlurmCluster,
) -> Result<Option<Secret>, Error> {
    Ok(context.api::<Secret>().get_opt(&name(context, cluster)).await?)
}

pub(super) fn bytes(secret: &Secret) -> Option<&[u8]> {
    Some(&secret.data.as_ref()?.get(KEY_FILE)?.0)
}

/// The key lives as long as the volumes, because workers and their jobs may outlive the cluster.
fn owners(cluster: &FlurmCluster) -> Value {
    match cluster.spec.controllers.storage.delete_with_cluster {
        true => {
            render::owner("FlurmCluster", &cluster.name_any(), &cluster.uid().unwrap_or_default())
        }
        false => Value::Null,
    }
}

/// Generates the key, or updates the owner of the one that was generated.
pub(super) async fn provide(
    context: &Context,
    cluster: &FlurmCluster,
    existing: Option<&Secret>,
) -> Result<(), Error> {
    if cluster.spec.key_secret.is_some() {
        return Ok(());
    }
    let (secrets, name, owners) =
        (context.api::<Secret>(), name(context, cluster), owners(cluster));
    if let Some(secret) = existing {
        if json!(secret.metadata.owner_references) != owners {
            let patch = Patch::Merge(json!({ "metadata": { "ownerReferences": owners } }));
            secrets.patch(&name, &PatchParams::default(), &patch).await?;
        }
        return Ok(());
    }
    let mut key = vec![0; KEY_BYTES];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut key)?;
    let labels = render::labels(&context.names(&cluster.name_any()));
    let secret = serde_json::from_value(json!({
        "metadata": { "name": name, "labels": labels, "ownerReferences": owners },
        "immutable": true,
        "data": { KEY_FILE: ByteString(key) },
    }))?;
    secrets.create(&PostParams::default(), &secret).await?;
    Ok(())
}
