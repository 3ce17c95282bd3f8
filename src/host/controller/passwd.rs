//! Adds the passwd and group entries of a job's user to its credentials, for
//! `LaunchParameters=enable_nss_slurm`.

use flurm_rt::Env;
use flurm_wire::records::Identity;
use futures_util::future::join_all;

use crate::setup::Setup;

/// Completes `id` from this machine's name service. A failed lookup does not stop the launch: the
/// node may know the user.
pub(crate) async fn complete<E: Env>(setup: &Setup<E>, id: &mut Identity) {
    if !setup.conf().launch_parameters.has("enable_nss_slurm") {
        return;
    }
    let users = setup.users();
    let user = match users.user_by_id(id.uid).await {
        Ok(Some(user)) => user,
        Ok(None) => return tracing::warn!("enable_nss_slurm: no user has uid {}", id.uid),
        Err(error) => return tracing::warn!("enable_nss_slurm: uid {}: {error}", id.uid),
    };
    if id.gids.is_empty() {
        id.gids = user.groups;
    }
    let lookups: Vec<_> = id.gids.iter().map(|gid| users.group_name(*gid)).collect();
    let names = join_all(lookups).await.into_iter().zip(&id.gids);
    id.gr_names =
        names.map(|(name, gid)| name.ok().flatten().unwrap_or_else(|| gid.to_string())).collect();
    id.pw_name.get_or_insert(user.name);
    id.pw_gecos = Some(user.gecos);
    id.pw_dir = Some(user.home.to_string_lossy().into_owned());
    id.pw_shell = Some(user.shell.to_string_lossy().into_owned());
}
