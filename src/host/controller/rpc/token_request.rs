//! `scontrol token`: issues a JWT. Any replica can, because only the key is needed.

use flurm_ctld::{Identity, TokenPolicy};
use flurm_model::Refusal;
use flurm_rt::Env;
use flurm_wire::messages::{TokenRequest, TokenResponse};
use flurm_wire::{Errno, Message};

use crate::auth::settings::Kind;
use crate::setup::Setup;

/// Answers a request for a token.
pub(crate) async fn answer<E: Env>(
    setup: &Setup<E>,
    caller: Identity,
    request: &TokenRequest,
) -> Message {
    match token(setup, caller, request).await {
        Ok(token) => Message::ResponseAuthToken(TokenResponse { token: Some(token) }),
        Err(Refusal { errno, text }) => {
            tracing::info!(uid = caller.uid, "refused a token: {text}");
            Message::from(errno)
        }
    }
}

async fn token<E: Env>(
    setup: &Setup<E>,
    caller: Identity,
    request: &TokenRequest,
) -> Result<String, Refusal> {
    let auth = setup.auth();
    let (has_jwt, privileged) =
        (auth.settings().accepts(Kind::Jwt), auth.is_slurm_user(caller.uid));
    let policy = TokenPolicy::new(&setup.conf().auth_alt_parameters, has_jwt, privileged)?;
    let user = setup.users().current_user(caller.uid).await;
    let (name, lifespan_s) = policy.grant(request, user.ok().flatten().map(|user| user.name))?;
    let Some(token) = auth.issue_jwt(&name, lifespan_s) else {
        let text = "no HS256 key is configured, or the lifespan is too long";
        return Err(Refusal::new(Errno::ESLURM_AUTH_UNABLE_TO_GENERATE_TOKEN, text));
    };
    tracing::info!(uid = caller.uid, "issued a token for {name}, valid for {lifespan_s} seconds");
    Ok(token)
}
