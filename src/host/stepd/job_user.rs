//! As whom a job's processes run.

use flurm_rt::{Env, Ident, User};

/// The user of a job on this machine, with the groups that the controllers sent. Where the site says that
/// nodes know better they send none, and the machine is asked.
///
/// # Errors
/// The machine does not know the user, in words.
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
