//! Tasks run in a session by the machine's rules for logins, where the site wants that (`UsePAM`).

use flurm_rt::{Env, Ident};

use crate::setup::Setup;

/// Opens the session of a step daemon, before its tasks start (`pam_setup`).
///
/// # Errors
/// What PAM says.
pub(crate) async fn open<E: Env>(setup: &Setup<E>, user: &str) -> Result<(), String> {
    if !setup.conf().uses_pam() {
        return Ok(());
    }
    let host = setup.env().hostname();
    let opened = setup.env().ident().open_session(user, &host).await;
    opened.map_err(|error| format!("no session by PAM: {error}"))
}

/// Closes it when they have ended (`pam_finish`).
pub(crate) async fn close<E: Env>(setup: &Setup<E>) {
    if let Err(error) = setup.env().ident().close_session().await {
        tracing::error!("{error}");
    }
}
