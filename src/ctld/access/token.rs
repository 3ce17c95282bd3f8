//! Permission checks for `scontrol token` (`_slurm_rpc_auth_token`).

use flurm_conf::Parameters;
use flurm_model::Refusal;
use flurm_wire::Errno;
use flurm_wire::messages::TokenRequest;

/// Lifespan of a token if the request gives none (`DEFAULT_AUTH_TOKEN_LIFESPAN`).
const LIFESPAN_DEFAULT_S: u32 = 1_800;

/// The limits on the JWTs that one caller may create.
#[derive(Clone, Copy, Debug)]
pub struct TokenPolicy {
    privileged: bool,
    lifespan_max_s: u32,
}

impl TokenPolicy {
    /// Reads `AuthAltParameters`. `privileged` means that the caller is root or SlurmUser.
    ///
    /// # Errors
    /// The caller may not create tokens, or auth/jwt is not configured.
    pub fn new(parameters: &Parameters, has_jwt: bool, privileged: bool) -> Result<Self, Refusal> {
        if parameters.has("disable_token_creation") && !privileged {
            return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, "token creation is disabled"));
        }
        if !has_jwt {
            return Err(Refusal::new(
                Errno::ESLURM_PLUGIN_NOT_LOADED,
                "auth/jwt is not configured",
            ));
        }
        let max = parameters.number("max_token_lifespan").filter(|max| *max > 0);
        let lifespan_max_s = max.and_then(|max| u32::try_from(max).ok()).unwrap_or(u32::MAX);
        Ok(Self { privileged, lifespan_max_s })
    }

    /// Shortens a lifespan in seconds to what the caller may have.
    pub fn cap(self, seconds: u32) -> u32 {
        if self.privileged { seconds } else { seconds.min(self.lifespan_max_s) }
    }

    /// Returns the user name and the lifespan in seconds of the token to issue.
    ///
    /// # Errors
    /// There is no user name, or an unprivileged caller names another user or exceeds
    /// `max_token_lifespan`.
    pub fn grant(
        self,
        request: &TokenRequest,
        caller_name: Option<String>,
    ) -> Result<(String, u32), Refusal> {
        let invalid_user = |text: String| Refusal::new(Errno::ESLURM_USER_ID_MISSING, text);
        let name = match &request.username {
            Some(name) if self.privileged || request.username == caller_name => name.clone(),
            Some(name) => return Err(invalid_user(format!("the caller is not {name}"))),
            None => {
                caller_name.ok_or_else(|| invalid_user("the caller has no user name".into()))?
            }
        };
        match request.lifespan {
            0 => Ok((name, LIFESPAN_DEFAULT_S.min(self.lifespan_max_s))),
            seconds if self.privileged || seconds <= self.lifespan_max_s => Ok((name, seconds)),
            seconds => {
                let text = format!("lifespan of {seconds} s exceeds max_token_lifespan");
                Err(Refusal::new(Errno::ESLURM_INVALID_TIME_LIMIT, text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lifespan that alice is granted for a token in the name of `user`.
    fn grant(parameters: &str, privileged: bool, user: &str, lifespan: u32) -> Option<u32> {
        let policy = TokenPolicy::new(&Parameters(parameters.into()), true, privileged).ok()?;
        let request = TokenRequest { lifespan, username: Some(user.into()) };
        Some(policy.grant(&request, Some("alice".into())).ok()?.1)
    }

    #[test]
    fn lifespan_is_limited_except_for_slurm_user() {
        let limited = "jwt_key=/k,max_token_lifespan=600";
        let granted = [0, 600, 601].map(|seconds| grant(limited, false, "alice", seconds));
        assert_eq!(granted, [Some(600), Some(600), None]);
        assert_eq!(grant(limited, true, "alice", 601), Some(601));
        for unlimited in ["", "max_token_lifespan=0", "max_token_lifespan=x"] {
            assert_eq!(grant(unlimited, false, "alice", 0), Some(1_800), "{unlimited}");
            assert_eq!(grant(unlimited, false, "alice", u32::MAX), Some(u32::MAX), "{unlimited}");
        }
    }

    #[test]
    fn only_slurm_user_creates_tokens_for_others_or_when_disabled() {
        for (parameters, user) in [("", "bob"), ("disable_token_creation", "alice")] {
            assert_eq!(grant(parameters, false, user, 1), None);
            assert_eq!(grant(parameters, true, user, 1), Some(1));
        }
        assert!(TokenPolicy::new(&Parameters(String::new()), false, true).is_err());
    }
}
