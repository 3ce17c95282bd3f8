//! `scontrol token`: makes a token of auth/jwt for whoever asks
//! (Slurm's `_slurm_rpc_auth_token`). Any controller answers: it needs nothing but the key.

use flurm_ctld::{Identity, Refused, TokenPolicy};
use flurm_rt::{Env, Ident};
use flurm_wire::messages::{ReturnCode, TokenRequest, TokenResponse};
use flurm_wire::{Errno, Message};

use crate::auth::settings::Kind;
use crate::setup::Setup;

/// Answers a request for a token.
pub(crate) async fn answer<E: Env>(
    setup: &Setup<E>,
    asker: Identity,
    request: &TokenRequest,
) -> Message {
    match token(setup, asker, request).await {
        Ok(token) => Message::ResponseAuthToken(TokenResponse { token: Some(token) }),
        Err(Refused { errno, text }) => {
            tracing::info!(uid = asker.uid, "refused a token: {text}");
            Message::ResponseSlurmRc(ReturnCode { return_code: errno })
        }
    }
}

async fn token<E: Env>(
    setup: &Setup<E>,
    asker: Identity,
    request: &TokenRequest,
) -> Result<String, Refused> {
    let auth = setup.auth();
    let (has_jwt, privileged) = (auth.settings().accepts(Kind::Jwt), auth.is_slurm_user(asker.uid));
    let policy = TokenPolicy::new(&setup.conf().auth_alt_parameters, has_jwt, privileged)?;
    let user = setup.env().ident().user_by_id(asker.uid).await;
    let (name, lifespan_s) = policy.grant(request, user.ok().flatten().map(|user| user.name))?;
    let Some(token) = auth.issue_jwt(&name, lifespan_s) else {
        let text = "no HS256 key is configured, or the lifespan is too long";
        return Err(Refused::because(Errno::ESLURM_AUTH_UNABLE_TO_GENERATE_TOKEN.0, text));
    };
    tracing::info!(uid = asker.uid, "made a token for {name} for {lifespan_s} seconds");
    Ok(token)
}
