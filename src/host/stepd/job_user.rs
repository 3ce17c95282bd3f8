//! Resolves the identity that a job's processes run as.

use flurm_rt::{Env, Ident, User};

/// Looks up the job's user. Uses the `groups` that the controllers sent, or resolves them locally
/// if the site sends none.
///
/// # Errors
/// The lookup failed or the UID is unknown.
pub(crate) async fn find<E: Env>(
    env: &E,
    (uid, gid): (u32, u32),
    groups: &[u32],
) -> Result<User, String> {
    let found = match groups {
        [] => env.ident().user_by_id(uid).await,
        _ => env.ident().user_alone(uid).await,
    };
    let found = found.map_err(|error| format!("uid {uid}: {error}"))?;
    let mut user = found.ok_or_else(|| format!("no user has uid {uid}"))?;
    user.gid = gid;
    if !groups.is_empty() {
        user.groups = groups.to_vec();
    }
    Ok(user)
}
