//! JSON Web Tokens for auth/jwt (`src/plugins/auth/jwt/auth_jwt.c`): HS256 with the controllers'
//! key, or RS256 with an external issuer's public keys.
//!
//! The user is taken from the `userclaimfield` claim, `sun` or `username`, in that order; `exp` and
//! `nbf` are Unix time. These are bearer tokens and do not cover the message body.

use std::collections::BTreeMap;

use flurm_base::Time;
use serde_json::Value;

use crate::auth::error::KeyError;
use crate::auth::jose::{Claims, RsaKey, TokenError, Unverified, sign_hs256};
use crate::auth::keyring::jwk_list;

/// Shortest HS256 key accepted, in bytes (RFC 7518 section 3.2 asks for the hash's length).
pub const KEY_BYTES_MIN: usize = 32;
/// Maximum lifespan of an issued token, seconds; excludes Slurm's `NO_VAL` and `INFINITE`.
const LIFESPAN_SECS_MAX: u32 = i32::MAX as u32;

/// How far an issuer's clock may be ahead, seconds (RFC 7519 section 4.1.5).
const LEEWAY_SECS: i64 = 5;

/// The user and expiry of a verified token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// Login name.
    pub user_name: String,
    /// Expiry time.
    pub expires: Time,
    /// All claims.
    pub claims: Claims,
}

/// The public keys of `AuthAltParameters=jwks=`, by name.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PublicKeys(BTreeMap<String, RsaKey>);

impl std::fmt::Debug for PublicKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl PublicKeys {
    /// Parses a JWKS. As in Slurm, it keeps the keys for RS256 and the RSA keys without `alg`,
    /// which RFC 7517 section 4.4 makes optional.
    pub fn from_jwks(bytes: &[u8]) -> Result<Self, KeyError> {
        let mut keys = BTreeMap::new();
        for (line, key) in jwk_list(bytes)? {
            let text = |field: &str| key.get(field).and_then(Value::as_str);
            let name = text("kid").ok_or(KeyError::NoKeyId(line))?;
            let is_rsa = text("kty") == Some("RSA");
            if !text("alg").map_or(is_rsa, |alg| alg.eq_ignore_ascii_case("RS256")) {
                tracing::info!("ignoring key {name:?}, which is not for RS256");
                continue;
            }
            let public = match (text("n"), text("e")) {
                (Some(modulus), Some(exponent)) => RsaKey::from_jwk(modulus, exponent),
                _ => Err(KeyError::NoPublicKey),
            };
            let public = match public {
                Ok(public) => public,
                // It may be meant for something else, so it does not invalidate the other keys.
                Err(reason) if text("alg").is_none() => {
                    tracing::warn!("ignoring key {name:?}: {reason}");
                    continue;
                }
                Err(reason) => return Err(reason.in_entry(line, name)),
            };
            // The first key with a given ID wins, as in Slurm.
            keys.entry(name.to_owned()).or_insert(public);
        }
        Ok(Self(keys))
    }
}

/// Keys for verifying and issuing auth/jwt tokens.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct JwtKeys {
    /// HS256 key (`jwt_key=`); required to accept HS256 tokens and to issue tokens.
    pub shared: Option<Vec<u8>>,
    /// RS256 keys (`jwks=`).
    pub public: Option<PublicKeys>,
    /// The claims that a token must have.
    pub rules: ClaimRules,
}

/// The options of `AuthAltParameters` that concern claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimRules {
    /// `userclaimfield=`.
    pub user_claim: Option<String>,
    /// `issuer=`: the required `iss`.
    pub issuer: Option<String>,
    /// `audience=`: a required entry of `aud`.
    pub audience: Option<String>,
}

impl ClaimRules {
    /// Returns the user of claims that hold at `now` (RFC 7519 section 4.1).
    fn check<'a>(&self, claims: &'a Claims, now: Time) -> Result<&'a str, TokenError> {
        if let Some(start) = claims.get("nbf")
            && start.as_f64().ok_or(TokenError::Claim("nbf"))? > (now.secs() + LEEWAY_SECS) as f64
        {
            return Err(TokenError::NotYetValid);
        }
        if self.issuer.is_some() && claims.text("iss") != self.issuer.as_deref() {
            return Err(TokenError::Claim("iss"));
        }
        let is_for = |audience: &str| match claims.get("aud") {
            Some(Value::Array(all)) => all.iter().any(|it| it == audience),
            one => one.is_some_and(|it| it == audience),
        };
        if !self.audience.as_deref().is_none_or(is_for) {
            return Err(TokenError::Claim("aud"));
        }
        let fields = self.user_claim.as_deref().into_iter().chain(["sun", "username"]);
        fields.filter_map(|field| claims.text(field)).next().ok_or(TokenError::Claim("sun"))
    }
}

impl std::fmt::Debug for JwtKeys {
    /// Omits key material, which must never be logged.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shared = self.shared.as_ref().map(|_| "HS256");
        f.debug_struct("JwtKeys").field("shared", &shared).field("public", &self.public).finish()
    }
}

impl JwtKeys {
    /// Verifies the signature and the claims, and returns the token's user.
    pub fn verify(&self, token: &str, now: Time) -> Result<Bearer, TokenError> {
        let token = Unverified::split(token)?;
        let algorithm = token.algorithm().to_owned();
        let unknown = || TokenError::Algorithm(algorithm.clone());
        let claims = if algorithm.eq_ignore_ascii_case("RS256") {
            let keys = &self.public.as_ref().ok_or_else(unknown)?.0;
            let name = token.key_name().ok_or(TokenError::Key(String::new()))?;
            let key = keys.get(name).ok_or_else(|| TokenError::Key(name.to_owned()))?;
            token.rs256(key)?
        } else {
            token.hs256(self.shared.as_ref().ok_or_else(unknown)?)?
        };
        let expires = Time::from_secs(claims.integer("exp")?);
        if expires < now {
            return Err(TokenError::Expired);
        }
        let user_name = self.rules.check(&claims, now)?.to_owned();
        Ok(Bearer { user_name, expires, claims })
    }

    /// Issues a token for `scontrol token`; `None` without a key or for an invalid lifespan.
    pub fn issue(&self, user_name: &str, now: Time, lifespan_s: u32) -> Option<String> {
        self.issue_with(serde_json::json!({}), user_name, now, lifespan_s)
    }

    /// Like [`Self::issue`], with an object of further `claims`.
    pub(crate) fn issue_with(
        &self,
        mut claims: Value,
        user_name: &str,
        now: Time,
        lifespan_s: u32,
    ) -> Option<String> {
        if lifespan_s == 0 || lifespan_s > LIFESPAN_SECS_MAX {
            return None;
        }
        claims["exp"] = (now.secs() + i64::from(lifespan_s)).into();
        (claims["iat"], claims["sun"]) = (now.secs().into(), user_name.into());
        for (name, value) in [("iss", &self.rules.issuer), ("aud", &self.rules.audience)] {
            if let Some(value) = value {
                claims[name] = value.as_str().into();
            }
        }
        Some(sign_hs256(None, &claims, self.shared.as_ref()?))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: Time = Time::from_secs(1_000);
    const JWKS: &[u8] = include_bytes!("../test_keys/keys.jwks");
    /// Tokens that OpenSSL signed, good until 2033.
    const FIRST: &str = include_str!("../test_keys/first.jwt");
    const SECOND: &str = include_str!("../test_keys/second.jwt");
    const CLAIM: &str = include_str!("../test_keys/claim.jwt");
    const CROSSED: &str = include_str!("../test_keys/crossed.jwt");
    const NAMELESS: &str = include_str!("../test_keys/nameless.jwt");
    const NO_ALG: &str = include_str!("../test_keys/no-alg.jwt");

    fn shared(key: &[u8]) -> JwtKeys {
        JwtKeys { shared: Some(key.to_vec()), ..JwtKeys::default() }
    }

    fn ours() -> JwtKeys {
        shared(b"0123456789abcdef0123456789abcdef")
    }

    fn issuer() -> JwtKeys {
        let public = Some(PublicKeys::from_jwks(JWKS).unwrap());
        JwtKeys { public, ..JwtKeys::default() }
    }

    fn user(keys: &JwtKeys, token: &str) -> Result<String, TokenError> {
        keys.verify(token.trim(), NOW).map(|bearer| bearer.user_name)
    }

    #[test]
    fn an_issued_token_names_its_user_until_it_ends() {
        let token = ours().issue("alice", NOW, 60).unwrap();
        let bearer = ours().verify(&token, Time::from_secs(1_060)).unwrap();
        assert_eq!(bearer.user_name, "alice");
        let late = ours().verify(&token, Time::from_secs(1_061));
        assert_eq!(late, Err(TokenError::Expired));
    }

    #[test]
    fn tokens_of_no_life_or_without_a_key_are_not_made() {
        for lifespan_s in [0, 1 << 31, flurm_wire::NO_VAL, flurm_wire::INFINITE] {
            assert_eq!(ours().issue("alice", NOW, lifespan_s), None, "{lifespan_s}");
        }
        assert_eq!(issuer().issue("alice", NOW, 60), None);
    }

    #[test]
    fn a_token_of_another_key_or_changed_by_one_letter_is_refused() {
        let token = ours().issue("alice", NOW, 60).unwrap();
        let other = shared(b"another key another key another!");
        assert_eq!(user(&other, &token), Err(TokenError::Signature));
        for (keys, token) in [(ours(), token.as_str()), (issuer(), FIRST.trim())] {
            for at in 0..token.len() {
                let mut bytes = token.as_bytes().to_vec();
                bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
                let changed = String::from_utf8(bytes).unwrap();
                if changed != token {
                    assert!(user(&keys, &changed).is_err(), "changed at {at} was accepted");
                }
            }
        }
    }

    #[test]
    fn a_token_without_signature_is_refused() {
        // {"alg":"none"} and {"exp":99999999999,"sun":"root"}
        let token = "eyJhbGciOiJub25lIn0.eyJleHAiOjk5OTk5OTk5OTk5LCJzdW4iOiJyb290In0.";
        assert_eq!(user(&ours(), token), Err(TokenError::Algorithm("none".into())));
        assert_eq!(user(&issuer(), token), Err(TokenError::Algorithm("none".into())));
    }

    #[test]
    fn a_token_of_an_outside_issuer_is_checked_by_the_key_it_names() {
        assert_eq!(user(&issuer(), FIRST), Ok("ada".into()));
        assert_eq!(user(&issuer(), SECOND), Ok("bob".into()));
        assert_eq!(user(&issuer(), CROSSED), Err(TokenError::Signature));
        assert_eq!(user(&issuer(), NAMELESS), Err(TokenError::Key(String::new())));
        let late = issuer().verify(FIRST.trim(), Time::from_secs(2_000_000_001));
        assert_eq!(late, Err(TokenError::Expired));
    }

    #[test]
    fn an_rsa_key_without_alg_verifies_tokens() {
        assert_eq!(user(&issuer(), NO_ALG), Ok("ada".into()));
        let others = r#"{"keys":[{"kty":"EC","kid":"a"},{"kty":"oct","kid":"b","k":"AQAB"},
            {"kty":"RSA","alg":"RSA-OAEP","kid":"c"},{"kty":"RSA","kid":"d","e":"AQAB","n":"AQAB"}]}"#;
        assert_eq!(PublicKeys::from_jwks(others.as_bytes()).unwrap(), PublicKeys::default());
    }

    #[test]
    fn a_public_key_is_never_taken_for_a_shared_one() {
        // Algorithm confusion: an HS256 token signed with the public key.
        let forged = shared(JWKS).issue("root", NOW, 60).unwrap();
        assert_eq!(user(&issuer(), &forged), Err(TokenError::Algorithm("HS256".into())));
        let both = JwtKeys { public: issuer().public, ..ours() };
        assert_eq!(user(&both, &forged), Err(TokenError::Signature));
        assert_eq!(user(&ours(), FIRST), Err(TokenError::Algorithm("RS256".into())));
        assert_eq!(user(&both, FIRST), Ok("ada".into()));
    }

    #[test]
    fn a_site_may_name_the_claim_that_holds_the_user() {
        assert_eq!(user(&issuer(), CLAIM), Err(TokenError::Claim("sun")));
        let field = |name: &str| {
            let rules = ClaimRules { user_claim: Some(name.into()), ..ClaimRules::default() };
            JwtKeys { rules, ..issuer() }
        };
        assert_eq!(user(&field("preferred_username"), CLAIM), Ok("cleo".into()));
        assert_eq!(user(&field("preferred_username"), SECOND), Ok("bob".into()));
        // An issuer may let its users choose their `username`.
        let keys = JwtKeys { shared: ours().shared, ..field("login") };
        let token = keys.issue_with(json!({ "login": "dan", "username": "root" }), "root", NOW, 9);
        assert_eq!(user(&keys, &token.unwrap()), Ok("dan".into()));
    }

    /// RFC 7519, sections 4.1.1, 4.1.3 and 4.1.5.
    #[test]
    fn a_token_is_valid_only_from_its_start_and_for_the_required_issuer_and_audience() {
        let (issuer, audience) = (Some("https://id".to_owned()), Some("hpc".to_owned()));
        let strict = JwtKeys { rules: ClaimRules { user_claim: None, issuer, audience }, ..ours() };
        let invalid = |claim| Some(TokenError::Claim(claim));
        for (claims, refusal) in [
            (json!({ "iss": "https://id", "aud": "hpc", "nbf": 1_000 }), None),
            (json!({ "iss": "https://id", "aud": ["wiki", "hpc"], "nbf": 999.5 }), None),
            (
                json!({ "iss": "https://id", "aud": "hpc", "nbf": 1_006 }),
                Some(TokenError::NotYetValid),
            ),
            (json!({ "iss": "https://id", "aud": "hpc", "nbf": "soon" }), invalid("nbf")),
            (json!({ "iss": "https://id", "aud": ["wiki"] }), invalid("aud")),
            (json!({ "iss": "https://id", "aud": "HPC" }), invalid("aud")),
            (json!({ "iss": "https://id" }), invalid("aud")),
            (json!({ "iss": "https://id/", "aud": "hpc" }), invalid("iss")),
            (json!({ "aud": "hpc" }), invalid("iss")),
        ] {
            let token = ours().issue_with(claims.clone(), "ada", NOW, 60).unwrap();
            assert_eq!(user(&strict, &token).err(), refusal, "{claims}");
        }
        assert_eq!(user(&strict, &strict.issue("ada", NOW, 60).unwrap()), Ok("ada".into()));
    }

    #[test]
    fn key_sets_that_slurm_would_not_start_with_are_refused() {
        for (text, complaint) in [
            ("{}", "no list of keys"),
            ("nothing", "invalid JSON"),
            (r#"{"keys":[{"alg":"RS256"}]}"#, "without kid"),
            (r#"{"keys":[{"alg":"RS256","kid":"a","e":"AQAB"}]}"#, "no modulus"),
            (r#"{"keys":[{"alg":"RS256","kid":"a","e":"AQAB","n":"AQAB"}]}"#, "key \"a\""),
        ] {
            let found = PublicKeys::from_jwks(text.as_bytes()).unwrap_err().to_string();
            assert!(found.contains(complaint), "{found}");
        }
    }
}
