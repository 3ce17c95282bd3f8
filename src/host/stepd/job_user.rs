//! Determines the identity that a job's processes run as.

use std::io;
use std::path::PathBuf;

use flurm_rt::{Env, User};

use crate::lookup::Users;

/// Why the job's user is not found.
#[derive(Debug, thiserror::Error)]
pub enum UserError {
    #[error("uid {uid}: {source}")]
    Lookup { uid: u32, source: io::Error },
    #[error("no user has uid {0}")]
    Unknown(u32),
}

/// Returns the job's user, as far as starting a process needs it. If the launch credential has
/// `groups`, the name service is not asked, and the result has no login name, home or shell.
///
/// # Errors
/// As for [`look_up`].
pub(crate) async fn find<E: Env>(
    env: &E,
    (uid, gid): (u32, u32),
    groups: &[u32],
) -> Result<User, UserError> {
    if groups.is_empty() || flurm_base::planted::is("host_looks_up_the_user_of_every_launch") {
        return look_up(env, (uid, gid), groups).await;
    }
    let (name, gecos) = (uid.to_string(), String::new());
    let (home, shell) = (PathBuf::new(), PathBuf::new());
    Ok(User { uid, gid, name, gecos, home, shell, groups: groups.to_vec() })
}

/// Returns the passwd entry of the job's user, with the credential's `groups` if it has any.
///
/// # Errors
/// The lookup failed or timed out, or the UID is unknown.
pub(crate) async fn look_up<E: Env>(
    env: &E,
    (uid, gid): (u32, u32),
    groups: &[u32],
) -> Result<User, UserError> {
    let found = Users::new(env.clone()).user_by_id(uid).await;
    let found = found.map_err(|source| UserError::Lookup { uid, source })?;
    let mut user = found.ok_or(UserError::Unknown(uid))?;
    user.gid = gid;
    if !groups.is_empty() {
        user.groups = groups.to_vec();
    }
    Ok(user)
}
