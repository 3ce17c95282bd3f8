//! The file by which a display knows who may show windows there: one of the job's own, or the user's
//! (slurm.conf(5), `X11Parameters=home_xauthority`), which the user's own programs may change meanwhile.

use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_node::step::StepOrder;
use flurm_rt::{AsyncRuntime, Child, Env, ExitStatus, Fs, Output, Proc, Spawn, Standard, User};
use tokio::io::AsyncWriteExt;

use crate::setup::Setup;
use crate::spool::AttemptFolder;
use crate::stepd::job_user;

/// What changes a file that belongs to somebody else as well: it knows how to lock it.
const XAUTH: &str = "/usr/bin/xauth";
/// It must be done within this time, as with Slurm.
const XAUTH_MAX: Duration = Duration::from_secs(10);
/// An address that is a host's own name (Xauth.h, `FamilyLocal`).
const FAMILY_LOCAL: u16 = 256;
const COOKIE_KIND: &str = "MIT-MAGIC-COOKIE-1";
const IN_HOME: &str = "home_xauthority";

/// Lets whoever has the cookie show windows on a display of this machine. The file that says so.
///
/// # Errors
/// Why it could not be written, in words.
pub(crate) async fn allow<E: Env>(
    setup: &Setup<E>,
    folder: &AttemptFolder,
    order: &StepOrder,
    display: u16,
    cookie: &str,
) -> Result<PathBuf, String> {
    let env = setup.env();
    let host = env.hostname();
    let bytes = flurm_base::hex::decode(cookie).ok_or("the cookie is not hexadecimal")?;
    if setup.conf().text("X11Parameters").to_ascii_lowercase().contains(IN_HOME) {
        let user = job_user::find(env, (order.uid, order.gid), &order.groups).await?;
        let path = user.home.join(".Xauthority");
        let added = format!("add {host}/unix:{display} {COOKIE_KIND} {cookie}\n");
        change(env, &path, user, &added).await?;
        return Ok(path);
    }
    let own = folder.of_display();
    let path = own.join("Xauthority");
    let record = record(&host, display, &bytes);
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    env.fs().create_folder(&own, 0o700).await.map_err(failed)?;
    env.fs().put(&path, &record, 0o600).await.map_err(failed)?;
    for ours in [&path, &own] {
        env.fs().set_owner(ours, order.uid, order.gid).await.map_err(failed)?;
    }
    Ok(path)
}

/// Takes back what was allowed. A file in the job's folder goes with that.
///
/// # Errors
/// Why it could not be changed, in words.
pub(crate) async fn forbid<E: Env>(
    env: &E,
    folder: &AttemptFolder,
    order: &StepOrder,
    display: i32,
    file: &Path,
) -> Result<(), String> {
    if file.starts_with(folder.of_display()) {
        return Ok(());
    }
    let removed = format!("remove {}/unix:{display}\n", env.hostname());
    let user = job_user::find(env, (order.uid, order.gid), &order.groups).await?;
    change(env, file, user, &removed).await
}

/// Changes a user's file as the user. The cookie goes by a pipe, since everybody sees arguments.
async fn change<E: Env>(env: &E, file: &Path, user: User, change: &str) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{XAUTH}: {error}");
    let name = file.to_string_lossy().into_owned();
    let argv = ["xauth", "-q", "-f", &name, "source", "-"].map(str::to_owned).to_vec();
    let spawn = Spawn {
        environment: vec![format!("HOME={}", user.home.display())],
        user: Some(user),
        umask: Some(0o077),
        stdin: Output::Pipe,
        ..Spawn::new(XAUTH, argv)
    };
    let mut child = env.proc().spawn(spawn).await.map_err(|error| format!("{XAUTH}: {error}"))?;
    if let Some(mut pipe) = child.take_pipe(Standard::Input) {
        pipe.write_all(change.as_bytes()).await.map_err(failed)?;
        pipe.shutdown().await.map_err(failed)?;
    }
    match E::Rt::timeout(XAUTH_MAX, child.wait()).await {
        Ok(Ok(status)) if status == ExitStatus::exited(0) => Ok(()),
        Ok(Ok(status)) => Err(format!("{XAUTH} could not change {name}: status {}", status.0)),
        Ok(Err(error)) => Err(failed(error)),
        Err(_) => Err(format!("{XAUTH} takes too long to change {name}")),
    }
}

/// The record of an Xauthority file: numbers and lengths in two bytes, the higher one first.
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
