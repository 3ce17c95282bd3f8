//! The Xauthority file of a forwarded display: one per job, or the user's own (slurm.conf(5),
//! `X11Parameters=home_xauthority`), which other programs may modify concurrently.

use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_node::step::StepOrder;
use flurm_rt::{AsyncRuntime, Child, Env, ExitStatus, Fs, Output, Proc, Spawn, Standard, User};
use tokio::io::AsyncWriteExt;

use super::error::X11Error;
use crate::setup::Setup;
use crate::spool::AttemptDir;
use crate::stepd::job_user;

/// Edits the user's own file, with the proper locking.
pub(super) const XAUTH: &str = "/usr/bin/xauth";
/// Timeout of xauth, as in Slurm.
const XAUTH_MAX: Duration = Duration::from_secs(10);
/// Address family of local connections (Xauth.h, `FamilyLocal`).
const FAMILY_LOCAL: u16 = 256;
const COOKIE_KIND: &str = "MIT-MAGIC-COOKIE-1";
const IN_HOME: &str = "home_xauthority";

/// Stores the cookie for a display and returns the path of the Xauthority file.
///
/// # Errors
/// The cookie is invalid or the file cannot be written.
pub(crate) async fn allow<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    display: u16,
    cookie: &str,
) -> Result<PathBuf, X11Error> {
    let env = setup.env();
    let host = env.hostname();
    let bytes = flurm_base::hex::decode(cookie).ok_or(X11Error::InvalidCookie)?;
    if setup.conf().text("X11Parameters").to_ascii_lowercase().contains(IN_HOME) {
        let user = job_user::look_up(env, (order.uid, order.gid), &order.groups).await?;
        let path = user.home.join(".Xauthority");
        let added = format!("add {host}/unix:{display} {COOKIE_KIND} {cookie}\n");
        change(env, &path, user, &added).await?;
        return Ok(path);
    }
    let own = dir.x11_dir();
    let path = own.join("Xauthority");
    let record = record(&host, display, &bytes);
    let failed = |source| X11Error::File { path: path.to_path_buf(), source };
    env.fs().create_folder(&own, 0o700).await.map_err(failed)?;
    env.fs().put(&path, &record, 0o600).await.map_err(failed)?;
    for own_entry in [&path, &own] {
        env.fs().set_owner(own_entry, order.uid, order.gid).await.map_err(failed)?;
    }
    Ok(path)
}

/// Removes the cookie from the user's file. A per-job file is removed with the job's directory.
///
/// # Errors
/// The user is unknown or xauth failed.
pub(crate) async fn forbid<E: Env>(
    env: &E,
    dir: &AttemptDir,
    order: &StepOrder,
    display: i32,
    file: &Path,
) -> Result<(), X11Error> {
    if file.starts_with(dir.x11_dir()) {
        return Ok(());
    }
    let removed = format!("remove {}/unix:{display}\n", env.hostname());
    let user = job_user::look_up(env, (order.uid, order.gid), &order.groups).await?;
    change(env, file, user, &removed).await
}

/// Runs xauth as the user. The command goes to stdin because arguments are world-readable.
async fn change<E: Env>(env: &E, file: &Path, user: User, change: &str) -> Result<(), X11Error> {
    let failed = |error: std::io::Error| X11Error::Xauth(error);
    let name = file.to_string_lossy().into_owned();
    let argv = ["xauth", "-q", "-f", &name, "source", "-"].map(str::to_owned).to_vec();
    let spawn = Spawn {
        environment: vec![format!("HOME={}", user.home.display())],
        user: Some(user),
        umask: Some(0o077),
        stdin: Output::Pipe,
        ..Spawn::new(XAUTH, argv)
    };
    let mut child = env.proc().spawn(spawn).await.map_err(X11Error::XauthSpawn)?;
    if let Some(mut pipe) = child.take_pipe(Standard::Input) {
        pipe.write_all(change.as_bytes()).await.map_err(failed)?;
        pipe.shutdown().await.map_err(failed)?;
    }
    match E::Rt::timeout(XAUTH_MAX, child.wait()).await {
        Ok(Ok(status)) if status == ExitStatus::exited(0) => Ok(()),
        Ok(Ok(status)) => Err(X11Error::XauthStatus { name: name.clone(), status: status.0 }),
        Ok(Err(error)) => Err(failed(error)),
        Err(_) => Err(X11Error::XauthTimeout(name.clone())),
    }
}

/// Encodes an Xauthority entry. Integers and lengths are 16-bit big-endian.
fn record(host: &str, display: u16, cookie: &[u8]) -> Vec<u8> {
    let mut record = FAMILY_LOCAL.to_be_bytes().to_vec();
    for part in [host.as_bytes(), display.to_string().as_bytes(), COOKIE_KIND.as_bytes(), cookie] {
        let length = u16::try_from(part.len()).unwrap_or(u16::MAX);
        record.extend(length.to_be_bytes());
        record.extend(&part[..usize::from(length)]);
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_names_host_display_and_cookie() {
        let record = record("n1", 20, &[0xab, 0xcd]);
        let text = b"\x01\x00\x00\x02n1\x00\x0220\x00\x12MIT-MAGIC-COOKIE-1\x00\x02\xab\xcd";
        assert_eq!(record, text);
    }
}
