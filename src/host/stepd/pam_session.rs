//! PAM session around a step's tasks (`UsePAM`).

use flurm_rt::{Env, Ident};

use super::error::StepError;
use crate::setup::Setup;

/// Opens the session before the tasks start (`pam_setup`).
///
/// # Errors
/// PAM refused the session.
pub(crate) async fn open<E: Env>(setup: &Setup<E>, user: &str) -> Result<(), StepError> {
    if !setup.conf().uses_pam() {
        return Ok(());
    }
    let host = setup.env().hostname();
    let opened = setup.env().ident().open_session(user, &host).await;
    opened.map_err(StepError::PamSession)
}

/// Closes the session after the tasks have exited (`pam_finish`).
pub(crate) async fn close<E: Env>(setup: &Setup<E>) {
    if let Err(error) = setup.env().ident().close_session().await {
        tracing::error!("could not close the PAM session: {error}");
    }
}
